//go:build integration

package clustertest_test

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/problem"
)

// A session rollback undoes steps in reverse order across shards.
func TestSessionRollback(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2, Config: autoApproveDeploys}, func(t *testing.T, c *nodetest.Cluster) {
		c.Nodes[0].MustRegister("u", "undo:web")
		var ids []string
		for i := range 4 {
			a := deployAction("a1", fmt.Sprint("s", i))
			a.SessionID, a.Verify, a.Rollback = "sess", nil, json.RawMessage(`{"action":"undo"}`)
			a.After = ids[max(0, i-1):i] // orders steps that finish in the same millisecond in different shards
			var v api.ActionVerdict
			c.Eventually("its turn", func() error { // waits until the previous step's completion reaches this shard
				if v = c.Nodes[i%3].MustDeclare(a); v.Decision != api.DecisionGo {
					return fmt.Errorf("decision %s (%v)", v.Decision, v.Error)
				}
				return nil
			})
			c.Nodes[0].MustSettle("a1", api.Lease{TaskID: v.TaskID, Epoch: v.Epoch}, "complete")
			ids = append(ids, v.TaskID)
		}
		saga, err := c.Nodes[1].RollbackSession(t.Context(), "sess", api.SessionRollback{By: "ann", Reason: "wrong"})
		if err != nil || saga.Role != "saga" || len(saga.Steps) != 4 {
			t.Fatalf("%v %+v", err, saga)
		}
		for i := range ids {
			l := c.Nodes[i%3].MustLease("u")
			if want := ids[len(ids)-1-i]; l.ParentTaskID != want {
				t.Fatalf("undoes %s, want %s", l.ParentTaskID, want)
			}
			c.Nodes[0].MustSettle("u", l, "complete")
		}
		c.AwaitState(saga.TaskID, "rolled_back")
		for _, id := range ids {
			c.AwaitState(id, "rolled_back")
		}
		if _, err := c.Nodes[0].Rollback(t.Context(), c.Nodes[0].MustSubmit(api.TaskSpec{Action: "x", Target: "y"}), "ann", ""); problem.From(err).Code != "irreversible" {
			t.Errorf("%v", err)
		}
	})
}

// A failed rollback is listed until it is resolved.
func TestFailedRollbackIsListed(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2, Config: autoApproveDeploys}, func(t *testing.T, c *nodetest.Cluster) {
		c.Nodes[0].MustRegister("u", "undo:web")
		a := deployAction("a1", "k1")
		a.Verify, a.Rollback = nil, json.RawMessage(`{"action":"undo","max_retries":0}`)
		v := c.Nodes[0].ExpectDecision(a, api.DecisionGo)
		vs, err := c.Nodes[0].Settle(t.Context(), "a1", []api.Settlement{{TaskID: v.TaskID, Epoch: v.Epoch, Verdict: "unknown", Error: "killed"}})
		if err != nil || vs[0].Error != nil || vs[0].State != "rolling_back" { // without verify, an unknown outcome is rolled back
			t.Fatalf("%v %+v", err, vs)
		}
		c.Nodes[0].MustSettle("u", c.Nodes[1].MustLease("u"), "fail")
		x := c.AwaitState(v.TaskID, "failed")
		list := func() int {
			p, err := c.Nodes[2].Tasks(t.Context(), api.TaskFilter{RollbackFailed: true})
			if err != nil {
				t.Fatal(err)
			}
			return len(p.Tasks)
		}
		if !x.RollbackFailed || list() != 1 {
			t.Fatalf("%+v, %d listed", x, list())
		}
		if _, err := c.Nodes[1].Resolve(t.Context(), v.TaskID, api.Resolution{By: "ann", As: "rolled-back", Evidence: "by hand"}); err != nil || list() != 0 {
			t.Fatalf("%v, %d listed", err, list())
		}
	})
}

// A failed step may have had an effect, so a session rollback undoes it. Under exactly_once, a
// failure with not_done means that there was no effect.
func TestFailedStepIsUndone(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		n.MustRegister("w", "deploy:web")
		n.MustRegister("u", "undo:web")
		failed := func(level, key string) string {
			id := n.MustSubmit(api.TaskSpec{Action: "deploy", Target: "web", SessionID: "sess", Guarantee: level, IdempotencyKey: key,
				Rollback: json.RawMessage(`{"action":"undo"}`), RetryPolicy: &api.RetryPolicy{MaxRetries: new(int)}})
			if api.ExactlyOnce(level) {
				if _, err := n.Approve(t.Context(), id, api.Judgement{By: "ann"}); err != nil {
					t.Fatal(err)
				}
			}
			step := n.MustLease("w")
			v, err := n.Settle(t.Context(), "w", []api.Settlement{{TaskID: id, Epoch: step.Epoch, Verdict: "fail", Error: "why", NotDone: api.ExactlyOnce(level)}})
			if err != nil || v[0].Error != nil || step.TaskID != id {
				t.Fatal(step, v, err)
			}
			c.AwaitState(id, "failed")
			return id
		}
		once := failed("exactly_once", "k1")
		if _, err := n.RollbackSession(t.Context(), "sess", api.SessionRollback{By: "ann"}); nodetest.Code(err) != "nothing_to_roll_back" {
			t.Fatal(err)
		}
		id := failed("at_least_once", "k2")
		saga, err := n.RollbackSession(t.Context(), "sess", api.SessionRollback{By: "ann"})
		if err != nil || len(saga.Steps) != 1 || saga.Steps[0] != id {
			t.Fatalf("%v %+v", err, saga)
		}
		undo := n.MustLease("u")
		if undo.ParentTaskID != id {
			t.Fatalf("%+v", undo)
		}
		n.MustSettle("u", undo, "complete")
		c.AwaitState(id, "rolled_back")
		c.AwaitState(saga.TaskID, "rolled_back")
		c.AwaitState(once, "failed")
	})
}
