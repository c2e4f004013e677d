package a2a

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/ops/catalog"
	"github.com/quorate/quorate/node/internal/work/agents"
)

func TestStates(t *testing.T) {
	for _, x := range []struct {
		t    api.Task
		want string
		says bool
	}{
		{api.Task{State: "submitted"}, stateSubmitted, false},
		{api.Task{State: "ready"}, stateSubmitted, false},
		{api.Task{State: "assigned"}, stateWorking, false},
		{api.Task{State: "running", Progress: json.RawMessage(`"half"`)}, stateWorking, false},
		{api.Task{State: "running", Progress: json.RawMessage(`{"input_required":""}`)}, stateWorking, false},
		{api.Task{State: "running", Progress: json.RawMessage(`{"input_required":"which?"}`)}, stateInput, true},
		{api.Task{State: "awaiting_approval"}, stateAuth, true},
		{api.Task{State: "unknown"}, stateAuth, true},
		{api.Task{State: "unknown", TaskTxn: api.TaskTxn{VerifyTaskID: "v"}}, stateWorking, false},
		{api.Task{State: "rolling_back"}, stateWorking, false},
		{api.Task{State: "completed"}, stateCompleted, false},
		{api.Task{State: "failed", LastError: "why"}, stateFailed, true},
		{api.Task{State: "timed_out"}, stateFailed, true},
		{api.Task{State: "rolled_back"}, stateFailed, true},
		{api.Task{State: "cancelled"}, stateCanceled, false},
		{api.Task{State: "cancelled", LastError: "rejected by ann"}, stateRejected, true},
	} {
		if s := statusOf(&x.t); s.State != x.want || (statusText(&s) != "") != x.says {
			t.Errorf("%s %s: %s %q", x.t.State, x.t.Progress, s.State, statusText(&s))
		}
	}
}

func TestVersions(t *testing.T) {
	for _, x := range [][3]string{{"1.0", "GetTask", "1.0"}, {"1.0.1", "GetTask", "1.0"}, {"1", "GetTask", "1."}, {"0.3", "GetTask", "0.3"}, {"1.1", "GetTask", "1.1"},
		{"", "GetTask", "1.0"}, {"", "message/send", "0.3"}} {
		if got := requestVersion(x[0], x[1]); got != x[2] {
			t.Errorf("%q with %s: %q, want %q", x[0], x[1], got, x[2])
		}
	}
}

// A message converts to a task input and back.
func TestMessagesAreInputs(t *testing.T) {
	for parts, want := range map[string]string{
		`[{"text":"a","mediaType":"text/plain"}]`:                                           `{"text":"a"}`,
		`[{"data":{"n":1},"mediaType":"application/json"}]`:                                 `{"n":1}`,
		`[{"text":"a","mediaType":"text/plain"},{"data":7,"mediaType":"application/json"}]`: `7`,
		`[{"data":1},{"data":2}]`:                                                           `{"parts":[{"data":1},{"data":2}]}`,
		`[{"text":"a"},{"raw":"aGk=","filename":"a.txt","mediaType":"text/plain"}]`:         `{"text":"a","parts":[{"text":"a"},{"raw":"aGk=","filename":"a.txt","mediaType":"text/plain"}]}`,
	} {
		m := message{MessageID: "m", Role: roleUser}
		if err := json.Unmarshal([]byte(parts), &m.Parts); err != nil {
			t.Fatal(err)
		}
		s, err := specOf(&m, "a:b")
		if err != nil || string(s.Input) != want {
			t.Errorf("%s: %s %v", parts, s.Input, err)
		}
		shown := history(&api.Task{TaskSpec: s})
		if b, err := json.Marshal(shown[0].Parts); err != nil || !text.Same(b, []byte(parts)) {
			t.Errorf("%s is shown as %s", parts, b)
		}
	}
}

func manyFleets(context.Context, ops.None) (api.Overview, error) {
	o := api.Overview{Cluster: "big"}
	for f := range 20 {
		x := api.FleetOverview{FleetID: fmt.Sprint(f), More: 1}
		for c := range 20 {
			x.Capabilities = append(x.Capabilities, fmt.Sprintf("do:%d", f*10+c))
		}
		o.Fleets = append(o.Fleets, x)
	}
	return o, nil
}

// An agent card stays small regardless of the number of capabilities, and points to the host that
// served it.
func TestCardStaysSmall(t *testing.T) {
	r := httptest.NewRequest("GET", "http://local:7799"+CardPath, nil)
	r.Header.Set("X-Forwarded-Proto", "https")
	w := httptest.NewRecorder()
	table := catalog.New(nil)
	agents.OverviewOp.Override(table, manyFleets)
	New(table, Config{}).ServeHTTP(w, r)
	var c card
	if err := json.Unmarshal(w.Body.Bytes(), &c); err != nil || len(c.Skills) != maxSkills || w.Body.Len() > 10<<10 || c.Interfaces[0].URL != "https://local:7799/a2a" {
		t.Errorf("%d skills in %d bytes, at %+v: %v", len(c.Skills), w.Body.Len(), c.Interfaces, err)
	}
}
