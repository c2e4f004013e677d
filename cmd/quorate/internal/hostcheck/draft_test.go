package hostcheck

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/configfile"
)

// mockServer lists models at path. Only the model "it's:7b" answers correctly.
func mockServer(t *testing.T, path, list string) Draft {
	t.Setenv("MODEL_KEY", "secret")
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in struct{ Model string }
		switch {
		case r.Header.Get("Authorization") != "Bearer secret":
			w.WriteHeader(http.StatusUnauthorized)
		case r.URL.Path == path:
			fmt.Fprint(w, list)
		case r.URL.Path != "/v1/chat/completions" || json.NewDecoder(r.Body).Decode(&in) != nil:
			http.NotFound(w, r)
		case in.Model == "it's:7b":
			fmt.Fprint(w, `{"choices":[{"message":{"content":"It is \"42\"."}}],"usage":{"completion_tokens":90}}`)
		default:
			fmt.Fprint(w, `{"choices":[{"message":{"content":"41"}}],"id":"42"}`)
		}
	}))
	t.Cleanup(s.Close)
	return Draft{Server: s.URL, KeyEnv: "MODEL_KEY"}
}

func TestDraftChecksRun(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip(err) // the checks need curl
	}
	for _, x := range []struct {
		path, list, want string
		passes           bool
	}{
		{"/api/tags", `{"models":[{"name":"it's:7b","size":4683087332,"details":{"parameter_size":"494M"}}]}`, "it-s-7b-linux 0.494 5 0 2", true},
		{"/v1/models", `{"data":[{"id":"it's:7b"}],"models":[{"size":""}]}`, "it-s-7b-linux 0 0 0 2", true},
		{"/v1/models", `{"data":[{"id":"poor"}]}`, "poor-linux 0 0 0 2", false},
	} {
		d := mockServer(t, x.path, x.list)
		text, err := d.Markdown(t.Context(), api.BlueprintSystem{OS: "linux", RAM: 15.5})
		if err != nil || strings.Contains(string(text), "secret") {
			t.Fatalf("%s: %s, %v; want a draft without the key", x.list, text, err)
		}
		var b api.Blueprint
		front, err := configfile.YAMLToJSON([]byte(strings.Split(string(text), "---\n")[1]))
		if err != nil || json.Unmarshal(front, &b) != nil {
			t.Fatalf("cannot parse %s: %v", text, err)
		}
		if got := fmt.Sprint(b.ID, " ", b.ModelSizeB, b.MinRAM, b.TokensPerSec, len(b.Checks)); got != x.want {
			t.Errorf("%s: %s, want %s", x.list, got, x.want)
		}
		for _, c := range b.Checks {
			if r := Run(t.Context(), &c); r.Passed != x.passes {
				t.Errorf("%s: %+v, want passed %t", x.list, r, x.passes)
			}
		}
	}
}

func TestDraftErrors(t *testing.T) {
	for want, list := range map[string]string{"a, b": `{"data":[{"id":"a"},{"id":"b"}]}`, "has no model": `{}`, "at most": `{"x":"` + strings.Repeat("x", maxListBytes) + `"}`} {
		d := mockServer(t, "/v1/models", list)
		if _, err := d.Markdown(t.Context(), api.BlueprintSystem{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40s: %v, want %q", list, err, want)
		}
	}
	for _, d := range []Draft{{Server: "host:1"}, {Server: "http://a:b@host"}, {Server: "http://host", ID: "A"}, {Server: "http://host", KeyEnv: "a b"}} {
		if d.Validate() == nil {
			t.Errorf("%+v is valid, want an error", d)
		}
	}
}
