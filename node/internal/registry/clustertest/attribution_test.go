//go:build integration

package clustertest_test

import (
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/policy/trust"
)

func TestDepartedAuthorIsCharged(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		s, ctx, n := school{c}, t.Context(), c.Nodes[0]
		c.Advance(2 * trust.BatchInterval)
		c.Register("author", "write:x")
		id := c.Submit(api.TaskSpec{Action: "write", Target: "x", Gate: []byte(`{"expression":"result > 0"}`), RetryPolicy: &api.RetryPolicy{MaxRetries: new(0)}})
		l := c.Lease("author")
		s.must(s.Admin.SaveSteps(ctx, id, api.StepsRequest{AgentID: "author", Epoch: l.Epoch, Steps: []api.StepRequest{{Name: "draft", Value: []byte("0")}}}))
		n.MustSettle("author", l, api.VerdictRelease)
		s.must(nil, s.Admin.Deregister(ctx, "author"))
		c.Register("next", "write:x")
		c.Submit(api.TaskSpec{Action: "write", Target: "x"})
		l = c.Lease("next")
		n.MustComplete("next", c.Lease("next"), "1")
		s.wantEvidence("next", 1, 0) // the batch evicts the author's record
		c.Settle("next", l, api.Settlement{Verdict: api.VerdictComplete, Result: []byte("0")})
		s.wantEvidence("next", 1, 0)
		c.Register("author", "write:x")
		s.wantEvidence("author", 0, 1)
	})
}

func TestCompetitorCannotAffectStanding(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		s, ctx, n := school{c}, t.Context(), c.Nodes[0]
		rival, _ := n.ClientAs(api.NewToken{Name: "rival", Roles: []string{api.RoleAgent}, Agents: []string{"rival-*"}})
		s.must(s.Admin.Register(ctx, replica("adder-1", "1")))
		id := c.Submit(api.TaskSpec{Action: "double", Target: "x"})
		n.MustComplete("adder-1", n.MustLease("adder-1"), "0")
		s.must(rival.JudgeTask(ctx, id, api.TaskVerdict{}))
		s.must(rival.Submit(ctx, api.TaskSpec{Action: "double", Target: "x", Gate: []byte(`{"expression":"false"}`), RetryPolicy: &api.RetryPolicy{MaxRetries: new(0)}}))
		c.Settle("adder-1", c.Lease("adder-1"), api.Settlement{Verdict: api.VerdictComplete, Result: []byte("0")})
		s.wantEvidence("adder-1", 1, 0)
		s.must(s.Admin.JudgeTask(ctx, id, api.TaskVerdict{}))
		s.must(rival.JudgeTask(ctx, id, api.TaskVerdict{}))
		s.wantEvidence("adder-1", 0, 1)
	})
}

func TestRetriedTaskCountsOnce(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		s, ctx, n := school{c}, t.Context(), c.Nodes[0]
		s.must(s.Admin.Register(ctx, replica("adder-1", "1")))
		id := c.Submit(api.TaskSpec{Action: "double", Target: "x", RetryPolicy: &api.RetryPolicy{MaxRetries: new(0)}})
		for range 3 {
			n.MustSettle("adder-1", n.MustLease("adder-1"), api.VerdictFail)
			s.must(s.Admin.Retry(ctx, id))
		}
		s.wantEvidence("adder-1", 0, 1)
		n.MustComplete("adder-1", n.MustLease("adder-1"), "0")
		s.wantEvidence("adder-1", 1, 0)
	})
}
