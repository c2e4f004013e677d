//go:build integration

package clustertest_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/policy/trust"
)

// complete has an agent complete n tasks, and returns their IDs.
func complete(c *nodetest.Cluster, agent string, spec api.TaskSpec, n int) (ids []string) {
	for range n {
		ids = append(ids, c.Submit(spec))
		if v := c.Settle(agent, c.Lease(agent), api.Settlement{Verdict: api.VerdictComplete}); v.Error != nil {
			c.T().Fatal(v.Error)
		}
	}
	return ids
}

// awaitEvidence waits until an agent's evidence reads like "build:go 3/1".
func awaitEvidence(c *nodetest.Cluster, agent, want string) {
	c.T().Helper()
	c.Eventually("evidence "+want, func() error {
		all, err := c.Admin.AgentEvidence(c.T().Context(), agent)
		var got []string
		for _, e := range all.Evidence {
			got = append(got, fmt.Sprintf("%s %g/%g", e.Capability, e.Good, e.Bad))
		}
		if err == nil && strings.Join(got, ", ") != want {
			err = fmt.Errorf("%q", got)
		}
		return err
	})
}

var build = api.TaskSpec{Action: "build", Target: "go"}

func TestWrongAnswersCountOnce(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2, LogRetain: 4}, func(t *testing.T, c *nodetest.Cluster) {
		c.Advance(trust.BatchInterval)
		c.Register("bad", "build:go")
		ids := complete(c, "bad", build, 10)
		judgeAll := func() {
			for i, id := range ids {
				if task, err := c.Admin.JudgeTask(t.Context(), id, api.TaskVerdict{Correct: i == 0, EvalSet: "sha256:01"}); err != nil || task.State != "completed" {
					t.Fatalf("%+v, %v", task, err)
				}
			}
		}
		judgeAll()
		c.Leader(1).Kill() // before its batch
		judgeAll()
		c.Advance(4 * trust.BatchInterval)
		awaitEvidence(c, "bad", "build:go 1/9")
		if err := c.Admin.Deregister(t.Context(), "bad"); err != nil {
			t.Fatal(err)
		}
		c.Restore(node.RestoreConfig{Backup: c.Backup()})
		judgeAll()
		_, err := c.Admin.JudgeTask(t.Context(), ids[1], api.TaskVerdict{Correct: true})
		c.ExpectCode("already_judged", err)
		if v := c.Task(ids[0]).Verdict; v == nil || *v != (api.TaskVerdict{Correct: true, EvalSet: "sha256:01"}) {
			t.Errorf("verdict %+v", v)
		}
		awaitEvidence(c, "bad", "build:go 1/9")
		c.Register("bad", "build:go")
		if got := awaitFailed(t, c, 9); got.Level != api.LevelUntrusted || got.Completed != 1 {
			t.Errorf("after registering again: %+v", got)
		}
		c.VerifyLedgers()
	})
}

func TestWhoMayJudge(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, n := t.Context(), c.Nodes[0]
		c.Advance(trust.BatchInterval)
		c.Register("worker", "build:*")
		id := complete(c, "worker", build, 1)[0]
		_, err := c.ClientIn("", "pool", api.RoleAgent).JudgeTask(ctx, id, api.TaskVerdict{Correct: true})
		c.ExpectCode("own_verdict", err)
		other := c.ClientIn("other", "ann", api.RoleSubmitter)
		_, err = other.JudgeTask(ctx, id, api.TaskVerdict{})
		c.ExpectCode("task_not_found", err)
		if all, _ := other.AgentEvidence(ctx, "worker"); len(all.Evidence) > 0 {
			t.Errorf("another fleet sees %+v", all)
		}
		for _, body := range []string{`{}`, `{"correct":null}`, `{"correct":"no"}`, `{"correct":false,"eval_set":"` + strings.Repeat("x", 129) + `"}`} {
			if status, response := n.Fetch("POST", "/v1/tasks/"+id+"/verdict", c.AdminToken, body); status/100 != 4 {
				t.Errorf("%.40s: %d %s", body, status, response)
			}
		}
		_, err = c.Admin.JudgeTask(ctx, c.Submit(build), api.TaskVerdict{})
		c.ExpectCode("no_result_to_judge", err)
		awaitEvidence(c, "worker", "build:go 1/0")
	})
}

func TestCancellationIsNoFailure(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Config: func(cfg *node.Config) { cfg.AutoApprove = []string{"build:go"} }}, func(t *testing.T, c *nodetest.Cluster) {
		c.Advance(trust.BatchInterval)
		c.Register("worker", "build:go")
		for _, guarantee := range []string{"at_least_once", "exactly_once"} {
			id := c.Submit(api.TaskSpec{Action: "build", Target: "go", Guarantee: guarantee, IdempotencyKey: guarantee, Verify: []byte(`{"person":"ann"}`)})
			l := c.Lease("worker")
			if _, err := c.Admin.Cancel(t.Context(), id, ""); err != nil {
				t.Fatal(err)
			}
			c.Settle("worker", l, api.Settlement{Verdict: api.VerdictFail, Error: "stopped"})
		}
		complete(c, "worker", build, 1)
		awaitEvidence(c, "worker", "build:go 1/0")
	})
}

func TestAutonomyNeedsEvidence(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		c.Advance(trust.BatchInterval)
		c.Register("new", "build:*")
		if _, err := c.Admin.SetAutonomy(ctx, api.Autonomy{FleetID: "prod", Tier: api.LevelReliable, MinEvidence: 5}); err != nil {
			t.Fatal(err)
		}
		refused := func(id, why string) {
			t.Helper()
			c.Advance(trust.BatchInterval)
			got, err := c.Admin.Lease(ctx, api.LeaseRequest{AgentID: "new", WaitSeconds: 2})
			w, _ := c.Admin.Why(ctx, id)
			if err != nil || len(got.Tasks) > 0 || !strings.Contains(fmt.Sprint(w.Details), why) {
				t.Fatalf("leased %+v, %v; %+v, want %q", got.Tasks, err, w, why)
			}
		}
		prod := api.TaskSpec{FleetID: "prod", Action: "build", Target: "go"}
		id := c.Submit(prod)
		refused(id, "has 0 of the 5 results for build:go")
		complete(c, "new", api.TaskSpec{Action: "build", Target: "easy"}, 30)
		earned := complete(c, "new", build, 4)
		refused(id, "has 4 of the 5")
		complete(c, "new", build, 1)
		if l := c.Lease("new"); l.TaskID != id || c.Settle("new", l, api.Settlement{Verdict: api.VerdictComplete}).Error != nil {
			t.Fatalf("%+v", l)
		}
		for _, id := range earned {
			if _, err := c.Admin.JudgeTask(ctx, id, api.TaskVerdict{}); err != nil {
				t.Fatal(err)
			}
		}
		id = c.Submit(prod)
		refused(id, "its success rate is 0.33")
		c.Register("new", "build:*", "lint:go") // a new version
		refused(id, "has 0 of the 5")
	})
}
