//go:build integration

package clustertest_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/policy/trust"
)

func replica(id, version string) api.Manifest {
	m := manifest(id)
	m.Name, m.Version = "adder", api.CommandVersion+version
	return m
}

func (s school) wantEvidence(agent string, good, bad float64) {
	s.T().Helper()
	s.Advance(2 * trust.BatchInterval)
	all, err := s.Admin.AgentEvidence(s.T().Context(), agent)
	for _, e := range all.Evidence {
		good, bad = good-e.Good, bad-e.Bad
	}
	if err != nil || good != 0 || bad != 0 {
		s.T().Fatalf("%+v, %v", all, err)
	}
}

func TestDeploymentKeepsItsStanding(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2, Secure: true, LogRetain: 4}, func(t *testing.T, c *nodetest.Cluster) {
		s, ctx := school{c}, t.Context()
		s.require(api.TierDemand{Capability: "double:*", Tier: api.TierCertified})
		s.must(nil, s.test(replica("adder-1", "1"), doubler(10), s.cases(0, 0)).Refusal)
		s.receives("adder-1", "double", true)
		s.must(nil, s.Admin.Deregister(ctx, "adder-1"))
		s.must(nil, s.test(replica("adder-2", "2"), doubler(10), s.cases(0, 0)).Refusal)
		s.must(nil, s.Admin.WithdrawCertificate(ctx, "adder-2", "a bad release"))
		s.receives("adder-2", "double", false)
		c.RestartAll()

		for id, token := range map[string]api.NewToken{"adder-3": {Agents: []string{"adder-*"}}, "other-1": {Agents: []string{"other-*"}}, "adder-4": {FleetID: "lab"}} {
			token.Name, token.Roles = "token-"+id, []string{api.RoleAgent}
			cl, _ := c.Nodes[0].ClientAs(token)
			m := replica(id, "1")
			m.Deployment = "*default/adder"
			s.must(cl.Register(ctx, m))
			if x, _ := s.Admin.Certificate(ctx, id); x.Valid != (id == "adder-3") {
				t.Errorf("%s has %+v", id, x)
			}
			if id == "adder-3" { // its own task earns it nothing
				s.must(cl.Submit(ctx, api.TaskSpec{Action: "double", Target: "x"}))
				c.Nodes[0].MustComplete(id, c.Nodes[0].MustLease(id), "0")
			}
		}
		s.receives("adder-3", "double", true)
		s.wantEvidence("adder-3", 6, 0)
		s.wantEvidence("other-1", 0, 0)
		c.VerifyLedgers()
	})
}

func TestAgentIDKeepsItsCertificates(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		s, next := school{c}, manifest("ada")
		next.Capabilities = next.Capabilities[:1]
		s.require(api.TierDemand{Capability: "double:*", Tier: api.TierCertified})
		s.must(nil, s.test(manifest("ada"), doubler(10), s.cases(0, 0)).Refusal)
		s.must(nil, s.test(next, doubler(10), s.cases(0, 0)).Refusal)
		s.must(s.Admin.Register(t.Context(), replica("ada", "1"))) // a rollback, and a name
		s.receives("ada", "double", true)
	})
}

func TestOutageSuspendsAndATrialRestores(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		s, ctx, n := school{c}, t.Context(), c.Nodes[1]
		s.must(nil, s.test(replica("adder-1", "1"), doubler(10), s.cases(0, 0)).Refusal)
		s.require(api.TierDemand{Capability: "double:*", Tier: api.TierCertified})
		for range 20 {
			c.Submit(api.TaskSpec{FleetID: "prod", Action: "double", Target: "x"})
		}
		for range api.RestAfter {
			n.MustSettle("adder-1", n.MustLease("adder-1"), api.VerdictFail)
		}
		s.must(s.Admin.Register(ctx, replica("adder-2", "1")))
		lease := func(wait float64, want int) []api.Lease {
			t.Helper()
			got, err := n.Lease(ctx, api.LeaseRequest{AgentID: "adder-2", Max: 2, WaitSeconds: wait})
			if err != nil || len(got.Tasks) != want {
				t.Fatalf("%d tasks, want %d: %v", len(got.Tasks), want, err)
			}
			return got.Tasks
		}
		lease(2, 0)
		if d, err := s.Admin.Doctor(ctx); !strings.Contains(fmt.Sprint(d), "double:x is suspended") {
			t.Errorf("%+v, %v", d, err)
		}
		if x, err := s.Admin.Certificate(ctx, "adder-2"); !x.Valid || x.Suspended == "" {
			t.Errorf("%+v, %v", x, err)
		}
		n.MustComplete("adder-2", lease(10, 1)[0], "0")
		lease(1, 2)
	})
}

func TestReplayedStepBlamesItsAuthor(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		s, bad := school{c}, api.Settlement{Verdict: api.VerdictComplete, Result: []byte(`"bad"`)}
		c.Register("author", "write:x")
		c.Register("next", "write:x")
		id := c.Submit(api.TaskSpec{Action: "write", Target: "x", Gate: []byte(`{"expression":"result == 'good'"}`)})
		l := c.Lease("author")
		s.must(s.Admin.SaveSteps(t.Context(), id, api.StepsRequest{AgentID: "author", Epoch: l.Epoch, Steps: []api.StepRequest{{Name: "draft", Value: bad.Result}}}))
		c.Settle("author", l, bad)
		c.Settle("next", c.Lease("next"), bad)
		c.AwaitState(id, "failed")
		s.wantEvidence("author", 0, 1)
		s.wantEvidence("next", 0, 0)
	})
}

func TestLostAutonomyIsRegained(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 1}, func(t *testing.T, c *nodetest.Cluster) { // the batches of several shards arrive in any order
		s, ctx, n := school{c}, t.Context(), c.Nodes[0]
		s.must(n.SetAutonomy(ctx, api.Autonomy{FleetID: "prod", Tier: api.LevelTrusted, MinEvidence: 20}))
		s.must(nil, s.test(replica("proven", "1"), doubler(10), s.cases(0, 0)).Refusal)
		s.must(s.Admin.Register(ctx, replica("unproven", "2")))
		work := func(agent string, rounds int, verdicts ...string) {
			for _, verdict := range slices.Repeat(verdicts, rounds) {
				c.Submit(api.TaskSpec{Action: "double", Target: "x", RetryPolicy: &api.RetryPolicy{MaxRetries: new(0)}})
				n.MustSettle(agent, n.MustLease(agent), verdict)
			}
		}
		c.Advance(2 * trust.BatchInterval) // until the cluster replicates evidence
		work("unproven", 20, api.VerdictComplete, api.VerdictComplete, api.VerdictFail)
		work("proven", 20, api.VerdictComplete)
		work("proven", 30, api.VerdictComplete, api.VerdictFail)
		c.Submit(api.TaskSpec{FleetID: "prod", Action: "double", Target: "x"})
		c.Submit(api.TaskSpec{FleetID: "prod", Action: "double", Target: "x"})
		lease := func(agent string, wait float64, want int) {
			t.Helper()
			got, err := n.Lease(ctx, api.LeaseRequest{AgentID: agent, WaitSeconds: wait})
			if err != nil || len(got.Tasks) != want {
				t.Fatalf("%s got %d tasks, want %d: %v", agent, len(got.Tasks), want, err)
			}
			for _, l := range got.Tasks {
				n.MustComplete(agent, l, "0")
			}
		}
		lease("proven", 20, 0)
		lease("proven", 20, 1)
		lease("unproven", 10, 0)
		lease("proven", 1, 1)
	})
}

func TestDoctorNamesEveryBlockedFleet(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		s, ctx := school{c}, t.Context()
		s.must(s.Admin.Register(ctx, replica("adder-1", "1")))
		for _, fleet := range []string{"lab", "prod"} {
			s.must(c.Nodes[0].SetAutonomy(ctx, api.Autonomy{FleetID: fleet, Tier: api.LevelTrusted}))
			c.Submit(api.TaskSpec{FleetID: fleet, Action: "double", Target: "x"})
		}
		if d, err := s.Admin.Doctor(ctx); strings.Count(fmt.Sprint(d), "requires for unapproved tasks") != 2 {
			t.Errorf("%+v, %v", d, err)
		}
	})
}
