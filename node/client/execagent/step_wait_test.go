//go:build unix

package execagent

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

func TestStepSaysOnceWhyItWaits(t *testing.T) {
	var saves atomic.Int32
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodGet:
			io.WriteString(w, `{"steps":[]}`)
		case saves.Add(1) < 4:
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusInsufficientStorage)
			io.WriteString(w, `{"status":507,"code":"disk_full","retry":"later","detail":"no space","hint":"raise the budget"}`)
		default:
			io.WriteString(w, `{"steps":[{"name":"fetch","state":"done","value":"page"}]}`)
		}
	}))
	defer node.Close()
	cl, err := client.New(client.Config{URLs: []string{node.URL}})
	if err != nil {
		t.Fatal(err)
	}
	s, err := listenForSteps()
	if err != nil {
		t.Fatal(err)
	}
	defer s.stop()
	variable, revoke := s.admit(cl, "worker", &api.Lease{TaskID: "task"})
	defer revoke()
	t.Setenv(stepSocketEnv, variable)
	var out, notices strings.Builder
	err = RunStep(t.Context(), StepConfig{Name: "fetch", Command: []string{"printf", "page"}, Stdout: &out, Stderr: &notices})
	want := "quorate: waiting to save step \"fetch\": disk_full: no space\nhint: raise the budget\n"
	if err != nil || out.String() != "page" || notices.String() != want {
		t.Errorf("output %q, notices %q, %v", out.String(), notices.String(), err)
	}
}
