package a2a

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/a2awire"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/server/catalog"
	"github.com/quorate/quorate/node/internal/work/directory"
)

func TestStates(t *testing.T) {
	for _, x := range []struct {
		t    api.Task
		want string
		says bool
	}{
		{api.Task{State: "submitted"}, a2awire.StateSubmitted, false},
		{api.Task{State: "ready"}, a2awire.StateSubmitted, false},
		{api.Task{State: "assigned"}, a2awire.StateWorking, false},
		{api.Task{State: "running", Progress: json.RawMessage(`"half"`)}, a2awire.StateWorking, true},
		{api.Task{State: "running", Progress: json.RawMessage(`{"input_required":""}`)}, a2awire.StateWorking, false},
		{api.Task{State: "running", Progress: json.RawMessage(`{"input_required":"which?"}`)}, a2awire.StateInput, true},
		{api.Task{State: "awaiting_approval"}, a2awire.StateAuth, true},
		{api.Task{State: "unknown"}, a2awire.StateAuth, true},
		{api.Task{State: "unknown", TaskTxn: api.TaskTxn{VerifyTaskID: "v"}}, a2awire.StateWorking, false},
		{api.Task{State: "rolling_back"}, a2awire.StateWorking, false},
		{api.Task{State: "completed"}, a2awire.StateCompleted, false},
		{api.Task{State: "failed", LastError: "why"}, a2awire.StateFailed, true},
		{api.Task{State: "timed_out"}, a2awire.StateFailed, true},
		{api.Task{State: "rolled_back"}, a2awire.StateFailed, true},
		{api.Task{State: "rolling_back", TaskTxn: api.TaskTxn{UndoCause: "cancelled"}}, a2awire.StateWorking, true},
		{api.Task{State: "rolled_back", TaskTxn: api.TaskTxn{UndoCause: "cancelled"}}, a2awire.StateCanceled, true},
		{api.Task{State: "rolled_back", TaskTxn: api.TaskTxn{UndoCause: "failed"}}, a2awire.StateFailed, true},
		{api.Task{State: "failed", TaskTxn: api.TaskTxn{UndoCause: "cancelled", RollbackFailed: true}}, a2awire.StateFailed, true},
		{api.Task{State: "cancelled"}, a2awire.StateCanceled, false},
		{api.Task{State: "cancelled", LastError: "rejected by ann"}, a2awire.StateRejected, true},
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
		m := a2awire.Message{MessageID: "m", Role: a2awire.RoleUser}
		if err := json.Unmarshal([]byte(parts), &m.Parts); err != nil {
			t.Fatal(err)
		}
		s, err := a2awire.SpecOf(&m, "a:b")
		if err != nil || string(s.Input) != want {
			t.Errorf("%s: %s %v", parts, s.Input, err)
		}
		shown := a2awire.History(&api.Task{TaskSpec: s})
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
	r := httptest.NewRequest("GET", "http://local:7799"+a2awire.CardPath, nil)
	r.Header.Set("X-Forwarded-Proto", "https")
	w := httptest.NewRecorder()
	table := catalog.New(nil)
	directory.OverviewOp.Override(table, manyFleets)
	New(table, Config{}).ServeHTTP(w, r)
	var c a2awire.Card
	if err := json.Unmarshal(w.Body.Bytes(), &c); err != nil || len(c.Skills) != maxSkills || w.Body.Len() > 10<<10 || c.Interfaces[0].URL != "https://local:7799/a2a" {
		t.Errorf("%d skills in %d bytes, at %+v: %v", len(c.Skills), w.Body.Len(), c.Interfaces, err)
	}
}

func TestProtoJSONSpellings(t *testing.T) {
	for in, want := range map[string]string{
		`{"page_size" : "7","status":6,"context_id":"a_b"}`:                                                `{"pageSize":7,"status":"TASK_STATE_INPUT_REQUIRED","contextId":"a_b"}`,
		`{"parts":[{"data":"1"},{"data":{"a_b":1,"role":1},"media_type":"x"}],"metadata":{"limit_key":1}}`: `{"parts":[{"data":"1"},{"data":{"a_b":1,"role":1},"mediaType":"x"}],"metadata":{"limit_key":1}}`,
		`{"role":-1,"reference_task_ids":["data","a_b"]}`:                                                  `{"role":-1,"referenceTaskIds":["data","a_b"]}`,
	} {
		if got := a2awire.Canonical([]byte(in)); !text.Same(got, []byte(want)) {
			t.Errorf("%s became %s", in, got)
		}
	}
}
