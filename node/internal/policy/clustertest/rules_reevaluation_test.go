//go:build integration

package clustertest_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// denyPack refuses deploys without a description.
const denyPack = `pack: deny
version: "7"
rules:
- id: described
  trigger: {verbs: ["deploy:*"]}
  validations: [{field: description, exists: true}]
  on_violation: refuse
  message: say why
`

// trail returns a task's compliance decisions, leases and cancellations in order.
func (c *governedFleet) trail(id string) (list []string) {
	c.T().Helper()
	p, err := c.Nodes[0].Audit(c.T().Context(), api.AuditFilter{TaskID: id, Shard: -1, Limit: 100})
	if err != nil {
		c.T().Fatal(err)
	}
	for _, r := range p.Records {
		if r.Verb == "compliance" {
			list = append(list, strings.TrimSpace(fmt.Sprintf("%s %s %s", r.Code, r.RulePack, r.Detail)))
		} else if r.Verb == "cancel" || r.Verb == "lease" {
			list = append(list, r.Verb)
		}
	}
	return list
}

// Declaring an action again, by key or task ID, evaluates rules that were bound in the meantime,
// even while the action awaits approval. The decision is recorded with the pack's version.
func TestRulesAreReevaluated(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		c := &governedFleet{nodetest.Start(t, nodetest.Options{Shards: 2})}
		ctx, n := t.Context(), c.Nodes[0]
		intent := func(key, description string) api.ActionRequest {
			return api.ActionRequest{AgentID: "a1", TaskSpec: api.TaskSpec{FleetID: "f", Action: "deploy", Target: "web", IdempotencyKey: key,
				Description: description, Approval: []byte(`{"approvers":1}`)}}
		}
		declared := map[string]api.ActionVerdict{}
		for name, a := range map[string]api.ActionRequest{"approved": intent("k1", ""), "approved, without a key": intent("", ""), "waits": intent("k2", ""),
			"waits, without a key": intent("", ""), "allowed": intent("k3", "because")} {
			v := n.ExpectDecision(a, api.DecisionWait)
			if !strings.HasPrefix(name, "waits") {
				if _, err := n.Approve(ctx, v.TaskID, api.Judgement{By: "ann"}); err != nil {
					t.Fatal(err)
				}
			}
			declared[name] = v
		}
		if _, err := n.PutPack(ctx, api.PackText{Text: denyPack}); err != nil {
			t.Fatal(err)
		}
		if _, err := n.BindFleet(ctx, api.FleetPacks{FleetID: "f", Packs: []string{"deny@7"}}); err != nil {
			t.Fatal(err)
		}
		c.Eventually("the rules to apply on all nodes", func() error {
			for _, m := range c.Nodes {
				if v := c.verdict(m, "f", "deploy:web", `{}`, nil); v.Error == nil {
					return fmt.Errorf("%+v", v)
				}
			}
			return nil
		})
		refused := []string{"compliance_refused deny@7 asked again: refuse: rule described of deny@7: say why", "cancel"}
		for name, v := range declared {
			key, description, want, trail := v.IdempotencyKey, "", api.DecisionRefused, refused
			if name == "allowed" {
				description, want, trail = "because", api.DecisionGo, []string{"deny@7 asked again: allowed by 1 rules", "lease"}
			}
			again := c.Nodes[1].MustDeclare(intent(key, description))
			if again.Decision != want || again.TaskID != v.TaskID {
				t.Errorf("%s: declared again with key %q: %s of %s (%v), want %s of %s", name, key, again.Decision, again.TaskID, again.Error, want, v.TaskID)
			}
			c.Eventually("its records on the first node", func() error {
				if got := c.trail(v.TaskID); fmt.Sprint(got) != fmt.Sprint(trail) {
					return fmt.Errorf("recorded\n%q, want\n%q", got, trail)
				}
				return nil
			})
		}
	})
}

// An action without an idempotency key gets its task ID as the key, which works on every node.
func TestTaskIDIsTheDefaultKey(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		a := api.ActionRequest{AgentID: "a1", TaskSpec: api.TaskSpec{Action: "deploy", Target: "web", Input: []byte(`1`), LeaseSeconds: 300}}
		for _, n := range c.Nodes { // each call uses another shard
			go1 := n.ExpectDecision(a, api.DecisionGo)
			again := a
			if again.IdempotencyKey = go1.IdempotencyKey; again.IdempotencyKey != go1.TaskID {
				t.Fatalf("key %q of task %s", again.IdempotencyKey, go1.TaskID)
			}
			for _, m := range c.Nodes {
				if v := m.ExpectDecision(again, api.DecisionGo); v.TaskID != go1.TaskID || v.Epoch != go1.Epoch || !v.Replayed {
					t.Errorf("again %+v, first %+v", v, go1)
				}
			}
			other := again
			other.Input = []byte(`2`)
			if v := n.ExpectDecision(other, api.DecisionRefused); v.Error.Code != "idempotency_key_reused" || v.Error.Status != 422 {
				t.Errorf("another request: %v", v.Error)
			}
			if v := n.MustSettle("a1", api.Lease{TaskID: go1.TaskID, Epoch: go1.Epoch}, "complete"); v.Error != nil {
				t.Fatal(v.Error)
			}
			if v := n.ExpectDecision(again, api.DecisionDone); v.TaskID != go1.TaskID {
				t.Errorf("done: %+v", v)
			}
		}
		waits := a
		waits.Approval = []byte(`{"approvers":1}`)
		v := c.Nodes[0].ExpectDecision(waits, api.DecisionWait)
		if _, err := c.Nodes[0].Approve(t.Context(), v.TaskID, api.Judgement{By: "ann"}); err != nil {
			t.Fatal(err)
		}
		waits.IdempotencyKey, waits.WaitSeconds = v.IdempotencyKey, (5 * time.Second).Seconds()
		if again := c.Nodes[1].ExpectDecision(waits, api.DecisionGo); again.TaskID != v.TaskID {
			t.Errorf("approved: %+v, was %+v", again, v)
		}
	})
}

// raisePack requires exactly_once for deploys.
const raisePack = `pack: raise
version: "1"
rules:
- id: once
  trigger: {verbs: ["deploy:*"]}
  validations: [{field: guarantee, equals: exactly_once}]
  on_violation: raise_level
  level: exactly_once
  message: a deploy happens once
`

// A task keeps its declared guarantee. If a later rule requires a higher one, the task needs one
// more approval.
func TestGuaranteeRaisedLater(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		c := &governedFleet{nodetest.Start(t, nodetest.Options{Nodes: 1, Shards: 2})}
		ctx, n := t.Context(), c.Nodes[0]
		intent := api.ActionRequest{AgentID: "a1", TaskSpec: api.TaskSpec{FleetID: "f", Action: "deploy", Target: "web", IdempotencyKey: "k",
			Guarantee: "at_least_once", Approval: []byte(`{"approvers":1}`)}}
		v := n.ExpectDecision(intent, api.DecisionWait)
		approve := func(by string) {
			t.Helper()
			if _, err := n.Approve(ctx, v.TaskID, api.Judgement{By: by}); err != nil {
				t.Fatal(err)
			}
		}
		approve("ann")
		if _, err := n.PutPack(ctx, api.PackText{Text: raisePack}); err != nil {
			t.Fatal(err)
		}
		if _, err := n.BindFleet(ctx, api.FleetPacks{FleetID: "f", Packs: []string{"raise@1"}}); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if again := n.ExpectDecision(intent, api.DecisionWait); again.TaskID != v.TaskID {
				t.Fatalf("%+v", again)
			}
		}
		if x := n.MustTask(v.TaskID); x.State != "awaiting_approval" || x.Guarantee != "at_least_once" {
			t.Errorf("%s, %s", x.State, x.Guarantee)
		}
		approve("ben")
		again := n.ExpectDecision(intent, api.DecisionGo)
		if again.TaskID != v.TaskID {
			t.Errorf("%+v", again)
		}
		want := "[raise@1 asked again: raise_level: rule once of raise@1: a deploy happens once raise@1 asked again: raise_level: rule once of raise@1: a deploy happens once lease]"
		if got := fmt.Sprint(c.trail(v.TaskID)); got != want {
			t.Errorf("recorded\n%s, want\n%s", got, want)
		}
	})
}
