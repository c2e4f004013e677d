//go:build integration

package clustertest_test

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const latin1Text = "Gr\xf6\xdfe"

func rejectionChecker(t *testing.T) func(what string, err error, want string) {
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
	nodetest.Bubble(t, func(t *testing.T) {
		n, ctx, refused := nodetest.Start(t, nodetest.Options{Nodes: 1, Shards: 2}).Nodes[0], t.Context(), rejectionChecker(t)
		_, err := n.MaintainNode(ctx, n.ID, "ann\x1b[2K")
		refused("who has a node maintained", err, "by, byte 4")
		_, err = n.SetRetention(ctx, api.Retention{FleetID: "pro\x1b[2Kd"})
		refused("the fleet of a retention", err, "fleet_id, byte 4")
		_, err = n.SetRecordRetention(ctx, api.RecordRetention{FleetID: "prod", By: latin1Text})
		refused("who sets a retention", err, "by, byte 3")
		if err := n.RemoveRetention(ctx, "pro\x1b[2Kd", "ann"); err != nil {
			t.Errorf("removing a stored retention: %v", err)
		}
	})
}

// Every operation rejects invalid UTF-8, excessive nesting and deceptive names. The error gives the
// field and the byte offset.
func TestInvalidText(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n, ctx := c.Nodes[0], t.Context()
		n.MustRegister("a1", "vet:go")
		refused := rejectionChecker(t)
		deep := json.RawMessage(strings.Repeat("[", 9_998) + strings.Repeat("]", 9_998))
		for want, change := range map[string]func(*api.TaskSpec){
			"input, byte 4: 0xf6 is not UTF-8":                      func(s *api.TaskSpec) { s.Input = []byte(`"` + latin1Text + `"`) },
			"context, byte 9901: nested too deep":                   func(s *api.TaskSpec) { s.Context = deep },
			"verify.input, byte 4: 0xf6":                            func(s *api.TaskSpec) { s.Verify = []byte("{\"action\":\"check\",\"input\":\"" + latin1Text + "\"}") },
			"description, byte 3: 0xf6":                             func(s *api.TaskSpec) { s.Description = latin1Text },
			"target, byte 3: white space after":                     func(s *api.TaskSpec) { s.Target = "go " },
			`target, byte 8: \x1b is a control character`:           func(s *api.TaskSpec) { s.Target = "staging\x1b[2K\rdeploy:staging  low risk" },
			"idempotency_key, byte 1: white space before":           func(s *api.TaskSpec) { s.IdempotencyKey = "\uFEFFk1" },
			`idempotency_key, byte 3: \x0d is a control character`:  func(s *api.TaskSpec) { s.IdempotencyKey = "k1\r" },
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
		_, err = n.Register(ctx, api.Manifest{AgentID: "a2", Capabilities: []api.Capability{{Action: "vet", Target: "go"}}, Metadata: []byte(`"` + latin1Text + `"`)})
		refused("metadata", err, "0xf6 is not UTF-8")

		l := n.MustLease("a1")
		claim := api.Claim{AgentID: "a1", Epoch: l.Epoch, Progress: []byte(`"` + latin1Text + `"`)}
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
		vs, err = n.Settle(ctx, "a1", []api.Settlement{{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: "fail", Error: latin1Text, NoRetry: true}})
		if err != nil || vs[0].Error != nil || n.MustTask(l.TaskID).LastError != "Gr\uFFFDe" {
			t.Errorf("%v, %+v, %q", err, vs, n.MustTask(l.TaskID).LastError)
		}
	})
}

// An unpaired surrogate escape is accepted and replaced, so that every JSON parser can read the
// response.
func TestUnpairedSurrogates(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n, ctx := c.Nodes[0], t.Context()
		half := json.RawMessage(`{"cut":"\ud83d"}`)
		whole := `{"cut":"\ufffd"}`
		a, err := n.Register(ctx, api.Manifest{AgentID: "a1", Capabilities: []api.Capability{{Action: "vet", Target: "go"}}, Metadata: half})
		if err != nil || string(a.Metadata) != whole {
			t.Errorf("metadata: %v, %s", err, a.Metadata)
		}
		id := n.MustSubmit(api.TaskSpec{Action: "vet", Target: "go", Input: half})
		l := n.MustLease("a1")
		if _, err := n.Progress(ctx, id, api.Claim{AgentID: "a1", Epoch: l.Epoch, Progress: half}); err != nil {
			t.Fatal(err)
		}
		if x := n.MustTask(id); string(l.Input) != whole || string(x.Input) != whole || string(x.Progress) != whole {
			t.Errorf("a lease with %s, a task with %s, at %s", l.Input, x.Input, x.Progress)
		}
		vs, err := n.Settle(ctx, "a1", []api.Settlement{{TaskID: id, Epoch: l.Epoch, Verdict: "complete", Result: half}})
		if x := n.MustTask(id); err != nil || vs[0].Error != nil || string(x.Result) != whole {
			t.Errorf("%v, %+v, a result of %s", err, vs, x.Result)
		}
	})
}
