package guarantees_test

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// decodeDocExample decodes the first JSON example of a documentation page.
func decodeDocExample(t *testing.T, page string, into any) {
	t.Helper()
	b, err := os.ReadFile("../../../../docs/" + page)
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(b), "```json\n")
	example, _, _ := strings.Cut(rest, "```")
	if err := json.Unmarshal([]byte(example), into); err != nil {
		t.Fatalf("docs/%s: %v", page, err)
	}
}

// A result must pass the task's own gate, taken from docs/govern/quality.md, and the cluster's gates for
// its fleet and capability.
func TestGates(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n, ctx := c.Nodes[0], t.Context()
		n.MustRegister("w1", "write:summary", "review:summary")
		n.MustRegister("w2", "review:summary")

		if _, err := n.PutGate(ctx, api.NamedGate{Name: "sources", Capability: "write:*", By: "ann", Gate: api.Gate{Expression: "result.sources > 0"}}); err != nil {
			t.Fatal(err)
		}
		var spec api.TaskSpec
		decodeDocExample(t, "govern/quality.md", &spec)
		spec.RetryPolicy = &api.RetryPolicy{InitialDelaySeconds: 0.001, MaxDelaySeconds: 0.001}
		id := n.MustSubmit(spec)

		l := n.MustLease("w1")
		v := n.MustComplete("w1", l, `{"sources":0}`)
		if !strings.Contains(v.Reason, "missing property 'text'") || !strings.Contains(v.Reason, "sources: result.sources > 0 is false") {
			t.Errorf("%+v", v)
		}
		l = n.MustLease("w1")
		if l.TaskID != id || l.Attempt != 2 || len(l.Pitfalls) != 1 || l.Pitfalls[0].Error != v.Reason {
			t.Errorf("the next attempt lacks the failure reason: %+v", l)
		}
		for _, passed := range []bool{false, true} {
			if v := n.MustComplete("w1", l, `{"sources":2,"text":"All."}`); v.State != "submitted" || v.Reason != "" {
				t.Errorf("%+v", v)
			}
			if why, err := n.Why(ctx, id); err != nil || !strings.Contains(why.Summary, "waits for its check") {
				t.Errorf("%+v %v", why, err)
			}
			if ls, err := n.Lease(ctx, api.LeaseRequest{AgentID: "w1"}); err != nil || len(ls.Tasks) > 0 {
				t.Errorf("the performer was offered its own check: %+v %v", ls, err)
			}
			check := n.MustLease("w2")
			if !strings.Contains(string(check.Context), id) {
				t.Errorf("%+v", check)
			}
			n.MustComplete("w2", check, fmt.Sprintf(`{"passed":%v,"reason":"too short"}`, passed))
			if !passed {
				if l = n.MustLease("w1"); len(l.Pitfalls) != 1 || l.Pitfalls[0].Error != "too short" {
					t.Errorf("%+v", l)
				}
			}
		}
		if x := n.MustTask(id); x.State != "completed" || x.Attempts != 3 || string(x.Result) != `{"sources":2,"text":"All."}` || !strings.Contains(string(x.Gate), `"gates":["sources"]`) {
			t.Errorf("%+v", x)
		}
		g, err := n.Gates(ctx)
		if err != nil || len(g.Gates) != 1 || g.Gates[0].By != "ann" || len(g.Checkers) != 1 || g.Checkers[0] != (api.Checker{AgentID: "w2", Passed: 1, Refused: 1, Rate: .5}) {
			t.Errorf("%+v %v", g, err)
		}
		if err := n.RemoveGate(ctx, "sources", "ann"); err != nil {
			t.Fatal(err)
		}
		if err := n.RemoveGate(ctx, "sources", "ann"); nodetest.Code(err) != "gate_not_found" {
			t.Error(err)
		}
	})
}

// An exactly_once effect is not repeated when its result fails a gate, and Why explains the state.
func TestGateOfAnEffect(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2, Config: func(cfg *node.Config) { cfg.AutoApprove = []string{"pay:*"} }}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		n.MustRegister("w1", "pay:bill")
		id := n.MustSubmit(api.TaskSpec{Action: "pay", Target: "bill", Guarantee: "exactly_once", IdempotencyKey: "bill-1", Verify: json.RawMessage(`{"action":"look"}`),
			Gate: json.RawMessage(`{"expression":"result.receipt > 0","check":{"action":"audit"}}`)})
		l := n.MustLease("w1")
		n.MustComplete("w1", l, `{"receipt":0}`)
		if why, err := n.Why(t.Context(), id); err != nil || why.State != "unknown" || !strings.Contains(why.Summary, "the result failed the quality gate: result.receipt > 0 is false") {
			t.Errorf("%+v %v", why, err)
		}
		n.MustComplete("w1", l, `{"receipt":7}`)
		check := n.MustTask(id).CheckTaskID
		if _, err := n.Cancel(t.Context(), check, "ann", ""); err != nil {
			t.Fatal(err)
		}
		if why, err := n.Why(t.Context(), id); err != nil || !strings.Contains(strings.Join(why.Details, " "), "quorate task retry "+check) {
			t.Errorf("%+v %v", why, err)
		}
		if _, err := n.Retry(t.Context(), check, "ann"); err != nil {
			t.Fatal(err)
		}
		n.MustRegister("w2", "audit:bill")
		n.MustComplete("w2", n.MustLease("w2"), `true`)
		c.Eventually("the task to complete", func() error {
			if x := n.MustTask(id); x.State != "completed" {
				return fmt.Errorf("%+v", x)
			}
			return nil
		})
	})
}
