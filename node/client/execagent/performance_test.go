package execagent

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// A different command or standard input makes a different request. Identical ones match, even when
// a secret is redacted.
func TestPerformanceBindsTheCommand(t *testing.T) {
	a := &api.ActionRequest{TaskSpec: api.TaskSpec{IdempotencyKey: "k"}}
	long := slices.Repeat([]string{strings.Repeat("x", 1000)}, 20)
	seen := map[string]string{}
	for _, c := range []struct {
		name    string
		command []string
		stdin   []byte
	}{
		{"one", []string{"./deploy.sh", "50"}, nil},
		{"another argument", []string{"./deploy.sh", "99"}, nil},
		{"the same words, split otherwise", []string{"./deploy.sh 50"}, nil},
		{"reads nothing", []string{"./deploy.sh", "50"}, []byte{}},
		{"reads something", []string{"./deploy.sh", "50"}, []byte("a: 1\n")},
		{"a secret", []string{"./deploy.sh", "--password", "hunter2"}, nil},
		{"another secret", []string{"./deploy.sh", "--password", "hunter3"}, nil},
		{"a byte that is no text", []string{"rm", "a\xff"}, nil},
		{"another such byte", []string{"rm", "a\xfe"}, nil},
		{"a long one", append(slices.Clone(long), "a"), nil},
		{"a long one, other at its end", append(slices.Clone(long), "b"), nil},
	} {
		var said [2]string
		for i := range said {
			p, err := performance(a, c.command, c.stdin)
			if err != nil {
				t.Fatal(err)
			}
			context, err := p.In(nil)
			if err != nil || len(context) > shownCommandBytes+1000 {
				t.Fatalf("%s: %d bytes, %v", c.name, len(context), err)
			}
			said[i] = string(context)
		}
		if said[0] != said[1] {
			t.Errorf("%s: %s, and then %s", c.name, said[0], said[1])
		}
		if other, ok := seen[said[0]]; ok {
			t.Errorf("%s is the same request as %s: %s", c.name, other, said[0])
		}
		seen[said[0]] = c.name
		if strings.Contains(said[0], "hunter") {
			t.Errorf("%s: the secret is not redacted: %s", c.name, said[0])
		}
	}
}

func TestRedact(t *testing.T) {
	for in, want := range map[string]string{
		"./deploy.sh 50 --env prod":                            "",
		"deploy --token-file /run/t --secret-name db -u 10:20": "",
		"deploy --password hunter2 --force":                    "deploy --password [redacted] --force",
		"deploy --db-password=hunter2":                         "deploy --db-password=[redacted]",
		"env API_KEY=hunter2 x":                                "env API_KEY=[redacted] x",
		"curl -u bob:hunter2 https://x":                        "curl -u bob:[redacted] https://x",
		"git push https://bob:hunter2@host/x":                  "git push https://bob:[redacted]@host/x",
		"say ghp_abcdefghijklmnop1234":                         "say [redacted]",
		"deploy --password --force":                            "",
	} {
		got, whole := redact(strings.Fields(in))
		if s := strings.Join(got, " "); want == "" && (!whole || s != in) || want != "" && (whole || s != want) {
			t.Errorf("%s: %s, whole %v; want %s", in, s, whole, want)
		}
	}
}

// An action waits for permission to run, reports the wait once and survives a node outage. Every
// retry declares the same intent.
func TestPerformWaits(t *testing.T) {
	var intents []string
	states := []string{"", "", "lost", "", "go"}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := func(v any) { _ = json.NewEncoder(w).Encode(v) }
		switch {
		case r.URL.Path != "/v1/actions":
			answer(map[string]any{"outcomes": []api.SettleVerdict{{TaskID: "t1"}}})
			return
		case states[len(intents)] == "lost":
			w.WriteHeader(503)
			answer(api.Errorf(503, 5, "no_leader", api.RetryLater, "nobody leads"))
		case states[len(intents)] == "go":
			answer(api.ActionVerdict{Decision: api.DecisionGo, TaskID: "t1", Epoch: 1, LeaseSeconds: 60})
		default:
			answer(api.ActionVerdict{Decision: api.DecisionWait, TaskID: "t1", State: "awaiting_approval"})
		}
		b, _ := io.ReadAll(r.Body)
		intents = append(intents, string(b))
	}))
	defer s.Close()
	cl, err := client.New(client.Config{URLs: []string{s.URL}, Patience: time.Nanosecond})
	if err != nil {
		t.Fatal(err)
	}
	told := 0
	v, err := Perform(t.Context(), ActionConfig{Declare: cl, Settle: cl, Command: []string{"cat"}, Stdin: []byte("a: 1"), Wait: -1, Waiting: func(api.ActionVerdict) { told++ },
		Action: api.ActionRequest{TaskSpec: api.TaskSpec{Action: "pay", Target: "x", IdempotencyKey: "k", Context: json.RawMessage(`{"ticket":7}`)}, AgentID: "a"}})
	if err != nil || v.Decision != api.DecisionDone || string(v.Result) != `"a: 1"` || told != 1 {
		t.Errorf("%+v, %v, told %d times", v, err, told)
	}
	var in api.ActionRequest
	if err := json.Unmarshal([]byte(intents[0]), &in); err != nil {
		t.Fatal(err)
	}
	if p, ok := api.PerformanceIn(in.Context); !ok || p.Command[0] != "cat" || p.StdinDigest == "" || !strings.Contains(string(in.Context), `"ticket":7`) {
		t.Errorf("declared: %s", in.Context)
	}
	if len(intents) != len(states) || len(slices.Compact(intents[1:])) != 1 || strings.Contains(intents[0], "wait_seconds") {
		t.Errorf("declared %d times: %q", len(intents), intents)
	}
}
