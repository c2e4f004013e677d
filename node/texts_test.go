package node

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

const latin = "Gr\xf6\xdfe"

func refusals(t *testing.T) func(what string, err error, want string) {
	return func(what string, err error, want string) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), want) || !utf8.ValidString(err.Error()) {
			t.Errorf("%s: %v, want %q", what, err, want)
		}
	}
}

// Control operations validate names, but a setting that is stored under an invalid name can still
// be removed.
func TestInvalidControlText(t *testing.T) {
	t.Parallel()
	n, ctx, refused := startCluster(t, 1, nil).nodes[0], t.Context(), refusals(t)
	_, err := n.MaintainNode(ctx, n.NodeID(), "ann\x1b[2K")
	refused("who has a node maintained", err, "by, byte 4")
	_, err = n.SetRetention(ctx, api.Retention{FleetID: "pro\x1b[2Kd"})
	refused("the fleet of a retention", err, "fleet_id, byte 4")
	_, err = n.SetRecordRetention(ctx, api.RecordRetention{FleetID: "prod", By: latin})
	refused("who sets a retention", err, "by, byte 3")
	if err := n.RemoveRetention(ctx, "pro\x1b[2Kd", "ann"); err != nil {
		t.Errorf("a stored retention can't end: %v", err)
	}
}

// Every operation rejects invalid UTF-8, excessive nesting and deceptive names. The error gives the
// field and the byte offset.
func TestInvalidText(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, nil)
	n, ctx := c.nodes[0], t.Context()
	c.register(n, "a1", "vet:go")
	refused := refusals(t)
	deep := json.RawMessage(strings.Repeat("[", 9_998) + strings.Repeat("]", 9_998))
	for want, change := range map[string]func(*api.TaskSpec){
		"input, byte 4: 0xf6 is not UTF-8":                      func(s *api.TaskSpec) { s.Input = []byte(`"` + latin + `"`) },
		"context, byte 9901: nested too deep":                   func(s *api.TaskSpec) { s.Context = deep },
		"verify.input, byte 4: 0xf6":                            func(s *api.TaskSpec) { s.Verify = []byte("{\"action\":\"check\",\"input\":\"" + latin + "\"}") },
		"description, byte 3: 0xf6":                             func(s *api.TaskSpec) { s.Description = latin },
		"target, byte 3: white space after":                     func(s *api.TaskSpec) { s.Target = "go " },
		`target, byte 8: \x1b is a control character`:             func(s *api.TaskSpec) { s.Target = "staging\x1b[2K\rdeploy:staging  low risk" },
		"idempotency_key, byte 1: white space before":           func(s *api.TaskSpec) { s.IdempotencyKey = "\uFEFFk1" },
		`idempotency_key, byte 3: \x0d is a control character`:    func(s *api.TaskSpec) { s.IdempotencyKey = "k1\r" },
		"session_id, byte 2: white space after":                 func(s *api.TaskSpec) { s.SessionID = "s " },
		"fleet_id, byte 5: white space after":                   func(s *api.TaskSpec) { s.FleetID = "prod\u00a0" },
		"approval.allowed, byte 1: white space before the name": func(s *api.TaskSpec) { s.Approval = []byte(`{"allowed":["ann"," bob"]}`) },
	} {
		s := api.TaskSpec{Action: "vet", Target: "go"}
		change(&s)
		v, err := n.Submit(ctx, []api.TaskSpec{{Action: "vet", Target: "go", IdempotencyKey: "first"}, s}, "test")
		if err != nil || v[0].Error != nil {
			t.Fatal(err, v)
		}
		got := error(nil)
		if v[1].Error != nil {
			got = v[1].Error
		}
		if want == "verify.input, byte 4: 0xf6" { // the hook is parsed first
			want = "0xf6 is not UTF-8"
		}
		refused("submit", got, want)
	}
	_, err := n.Submit(ctx, []api.TaskSpec{{Action: "vet", Target: "go"}}, "ann\n")
	refused("who submits", err, "by, byte 4")
	_, err = n.Register(ctx, api.Manifest{AgentID: "a2", Capabilities: []api.Capability{{Action: "vet", Target: "go\x00"}}})
	refused("a capability", err, `\x00 is a control character`)
	_, err = n.Register(ctx, api.Manifest{AgentID: "a2", Capabilities: []api.Capability{{Action: "vet", Target: "go"}}, Metadata: []byte(`"` + latin + `"`)})
	refused("metadata", err, "0xf6 is not UTF-8")

	l := c.lease(n, "a1", 5)
	claim := api.Claim{AgentID: "a1", Epoch: l.Epoch, Progress: []byte(`"` + latin + `"`)}
	_, err = n.Progress(ctx, l.TaskID, claim)
	refused("progress", err, "progress, byte 4")
	_, err = n.Save(ctx, l.TaskID, api.SaveRequest{AgentID: "a1", Epoch: l.Epoch, State: claim.Progress}, false)
	refused("a checkpoint", err, "checkpoint: byte 4")
	vs, err := n.Settle(ctx, "a1", []api.Settlement{{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: "complete", Result: claim.Progress}})
	if err != nil || vs[0].Error == nil {
		t.Fatal(err, vs)
	}
	refused("a result", vs[0].Error, "result, byte 4")
	// A failure is accepted whatever the encoding of its error text.
	vs, err = n.Settle(ctx, "a1", []api.Settlement{{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: "fail", Error: latin, NoRetry: true}})
	if err != nil || vs[0].Error != nil || c.task(n, l.TaskID).LastError != "Gr\uFFFDe" {
		t.Errorf("%v, %+v, %q", err, vs, c.task(n, l.TaskID).LastError)
	}
}

// oldSubmit stores a task without text validation, as older releases did.
func (c *testCluster) oldSubmit(n *core, s api.TaskSpec, input string) string {
	c.t.Helper()
	spec, e := n.ParseSpec(&s, n.LedgerMillis())
	if e != nil {
		c.t.Fatal(e)
	}
	spec.SubmittedBy, spec.Input = "test", []byte(input)
	shard := uint32(1)
	if s.IdempotencyKey != "" {
		shard = n.KeyShard(spec.Fleet, spec.Key)
	}
	id := ledger.NewTaskID(shard, n.LedgerMillis(), n.Random())
	a := n.Do(c.t.Context(), shard, []ledger.Command{&ledger.Submit{ID: id, RequestHash: ledger.DeclareHash(spec, &ledger.Terms{}), Spec: *spec}})[0]
	if a.Err != nil || a.Outcome.Code != ledger.OK {
		c.t.Fatal(a)
	}
	return id.String()
}

// Stored tasks with invalid text can be listed, leased, found by key and canceled.
func TestStoredInvalidText(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, nil)
	n, ctx := c.nodes[0], t.Context()
	m, err := n.member()
	if err != nil {
		t.Fatal(err)
	}
	spaced := api.TaskSpec{Action: "vet", Target: "go ", IdempotencyKey: "k1\n", SessionID: "s1 "}
	first := c.oldSubmit(m, spaced, "")
	c.oldSubmit(m, api.TaskSpec{Action: "vet", Target: latin + "\x1b[2K"}, `"`+latin+`"`)
	id := c.oldSubmit(m, api.TaskSpec{Action: "vet", Target: "x"}, strings.Repeat("[", 9_998)+strings.Repeat("]", 9_998))

	v, err := n.Submit(ctx, []api.TaskSpec{spaced}, "test")
	if err != nil || v[0].Error != nil || v[0].TaskID != first || !v[0].Replayed {
		t.Errorf("asked for again by its key: %v, %+v", err, v)
	}
	spaced.IdempotencyKey = "k2\n"
	if v, err = n.Submit(ctx, []api.TaskSpec{spaced}, "test"); err != nil || v[0].Error == nil {
		t.Errorf("a new one like it: %v, %+v", err, v)
	}
	r, err := http.Get("http://" + n.APIAddr() + "/v1/tasks")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	var page api.TaskPage
	b, err := io.ReadAll(r.Body)
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(b, &page); err != nil || !utf8.Valid(b) || len(page.Tasks) != 3 {
		t.Errorf("%d tasks, %v", len(page.Tasks), err)
	}
	metrics, err := http.Get("http://" + n.APIAddr() + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer metrics.Body.Close()
	if b, err := io.ReadAll(metrics.Body); metrics.StatusCode != 200 || err != nil || !utf8.Valid(b) || strings.ContainsAny(string(b), "\x1b\x00") {
		t.Errorf("metrics: %s, %v", metrics.Status, err)
	}
	c.register(n, "a1", "vet:*")
	wait, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	var got []string
	w := c.openWork(n, "a1", "", "vet:*")
	defer w.Close()
	for len(got) < 3 && wait.Err() == nil {
		list, err := w.Take(wait, 3)
		if err != nil {
			t.Fatal(err)
		}
		for _, l := range list {
			got = append(got, l.TaskID)
		}
	}
	if !slices.Contains(got, id) {
		t.Errorf("leased: %v", got)
	}
	if x, err := n.Cancel(ctx, first, "ann", "wrong name"); err != nil || x.State != "cancelled" {
		t.Errorf("%+v, %v", x, err)
	}
}

// An unpaired surrogate escape is accepted and replaced, so that every JSON parser can read the
// response.
func TestUnpairedSurrogates(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, nil)
	n, ctx := c.nodes[0], t.Context()
	half := json.RawMessage(`{"cut":"\ud83d"}`)
	whole := `{"cut":"\ufffd"}`
	a, err := n.Register(ctx, api.Manifest{AgentID: "a1", Capabilities: []api.Capability{{Action: "vet", Target: "go"}}, Metadata: half})
	if err != nil || string(a.Metadata) != whole {
		t.Errorf("metadata: %v, %s", err, a.Metadata)
	}
	id := c.submit(n, api.TaskSpec{Action: "vet", Target: "go", Input: half})
	l := c.lease(n, "a1", 5)
	if _, err := n.Progress(ctx, id, api.Claim{AgentID: "a1", Epoch: l.Epoch, Progress: half}); err != nil {
		t.Fatal(err)
	}
	if x := c.task(n, id); string(l.Input) != whole || string(x.Input) != whole || string(x.Progress) != whole {
		t.Errorf("a lease with %s, a task with %s, at %s", l.Input, x.Input, x.Progress)
	}
	vs, err := n.Settle(ctx, "a1", []api.Settlement{{TaskID: id, Epoch: l.Epoch, Verdict: "complete", Result: half}})
	if x := c.task(n, id); err != nil || vs[0].Error != nil || string(x.Result) != whole {
		t.Errorf("%v, %+v, a result of %s", err, vs, x.Result)
	}
}
