//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/agenttest"
	"github.com/quorate/quorate/node/internal/nodetest"
)

var (
	doubling = "sha256:" + strings.Repeat("a", 64)
	otherSet = "sha256:" + strings.Repeat("b", 64)
)

// school is a cluster in which agents take tests.
type school struct{ *nodetest.Cluster }

func (s school) must(_ any, err error) {
	s.T().Helper()
	if err != nil {
		s.T().Fatal(err)
	}
}

func manifest(id string) api.Manifest {
	return api.Manifest{AgentID: id, Version: api.CommandVersion + "1", Capabilities: []api.Capability{{Action: "double", Target: "*"}, {Action: "ship", Target: "*"}}}
}

// test runs an agent for the duration of its test.
func (s school) test(m api.Manifest, h client.Handler, cfg agenttest.Config) agenttest.Result {
	s.T().Helper()
	s.must(s.Admin.Register(s.T().Context(), m))
	ctx, stop := context.WithCancel(s.T().Context())
	over := make(chan error, 1)
	go func() { over <- s.Admin.Work(ctx, m, h) }()
	cfg.Client, cfg.AgentID = s.Admin, m.AgentID
	r, err := agenttest.Run(s.T().Context(), cfg)
	stop()
	s.must(nil, errors.Join(err, <-over))
	s.must(s.Admin.Register(s.T().Context(), m))
	return r
}

// doubler returns an agent that doubles the numbers up to limit correctly, and rejects other input.
func doubler(limit int) client.Handler {
	return func(_ context.Context, t *client.Task) (any, error) {
		var n int
		err := json.Unmarshal(t.Input, &n)
		return 2 * min(n, limit), err
	}
}

// cases asks for the doubles of 1 to 10, and claims the given number of additional correct answers.
func (s school) cases(minScore float64, invented int) agenttest.Config {
	return s.casesOf([]int{1, 2, 3, 4, 5, 6, 7, 8, 9, 10}, minScore, invented)
}

func (s school) casesOf(numbers []int, minScore float64, invented int) agenttest.Config {
	return agenttest.Config{Cases: &agenttest.Cases{Digest: doubling, MinScore: minScore, Run: func(ctx context.Context, to agenttest.CaseRun) (agenttest.CaseResults, error) {
		got := agenttest.CaseResults{Cases: len(numbers), Correct: invented}
		for _, n := range numbers {
			id := s.Submit(api.TaskSpec{FleetID: to.FleetID, Action: to.Action, Target: to.Target, Input: json.RawMessage(fmt.Sprint(n))})
			t, err := s.Admin.Wait(ctx, id)
			s.must(nil, err)
			correct := string(t.Result) == fmt.Sprint(2*n)
			s.must(s.Admin.JudgeTask(ctx, id, api.TaskVerdict{Correct: correct, EvalSet: doubling}))
			if correct {
				got.Correct, got.Example = got.Correct+1, id
			}
		}
		return got, nil
	}}}
}

func (s school) require(list ...api.TierDemand) {
	s.T().Helper()
	s.must(s.Admin.SetFleetCertification(s.T().Context(), api.FleetCertification{FleetID: "prod", Demands: list}))
}

// receives checks on every node whether an agent gets a task of fleet prod.
func (s school) receives(agent, action string, want bool) {
	s.T().Helper()
	for _, n := range s.Nodes {
		id := s.Submit(api.TaskSpec{FleetID: "prod", Action: action, Target: "x"})
		got, err := n.Lease(s.T().Context(), api.LeaseRequest{AgentID: agent, WaitSeconds: 3})
		if err != nil || (len(got.Tasks) == 1) != want {
			s.T().Fatalf("%s leases %+v for %s, %v; want a task: %t", agent, got.Tasks, action, err, want)
		}
		if want {
			n.MustComplete(agent, got.Tasks[0], "1")
		} else {
			s.must(s.Admin.Cancel(s.T().Context(), id, "not needed"))
		}
	}
}

func TestCertificateFromOwnersCases(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		s, ctx, ada := school{c}, t.Context(), manifest("ada")
		s.require(api.TierDemand{Capability: "double:*", Tier: api.TierCertified, EvalSet: doubling}, api.TierDemand{Capability: "*:*", Tier: api.TierReady})
		if r := s.test(manifest("poor"), doubler(6), s.cases(0, 0)); nodetest.Code(r.Refusal) != "not_earned" {
			t.Errorf("6 of 10: %+v", r)
		}
		if r := s.test(manifest("poor"), doubler(6), s.cases(0, 4)); nodetest.Code(r.Refusal) != "invalid_report" {
			t.Errorf("a score that the verdicts do not support: %+v", r)
		}
		if r := s.test(manifest("fair"), doubler(8), s.cases(0.8, 0)); r.Refusal != nil {
			t.Errorf("8 of 10: %v", r.Refusal)
		}
		r := s.test(ada, doubler(9), s.cases(0, 0))
		want := api.CertifiedEval{Capability: "double:*", EvalSet: doubling, Cases: 10, Correct: 9, Score: 0.9, MinScore: 0.9}
		if r.Refusal != nil || r.Earned.Tier != api.TierCertified || len(r.Earned.Evals) != 1 || r.Earned.Evals[0] != want || r.Earned.Version != r.Report.Version {
			t.Fatalf("9 of 10: %+v, %v", r.Earned, r.Refusal)
		}
		s.receives("poor", "double", false)
		s.receives("fair", "double", false)
		s.receives("ada", "double", true)
		s.receives("ada", "ship", false) // it was not tested

		edited := ada
		edited.Version = api.CommandVersion + "2"
		s.must(s.Admin.Register(ctx, edited))
		s.receives("ada", "double", false)
		if got, err := c.Nodes[0].Certification(ctx, "ada"); err != nil || got.Certified || !strings.Contains(got.Why, "runs version") {
			t.Errorf("another version: %+v, %v", got, err)
		}
		c.RestartAll()
		s.must(s.Admin.Register(ctx, ada))
		s.receives("ada", "double", true)

		s.require(api.TierDemand{Capability: "double:*", Tier: api.TierCertified, EvalSet: doubling}, api.TierDemand{Capability: "*:x", Tier: api.TierReady, EvalSet: otherSet})
		s.receives("ada", "double", false)
	})
}

// An agent needs both the eval score and the evidence if its fleet requires both.
func TestEvalRequirementWithMinimumEvidence(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		s := school{c}
		for id, limit := range map[string]int{"ada": 10, "fair": 8} {
			m := manifest(id)
			m.Capabilities[0].Target = "x"
			s.must(nil, s.test(m, doubler(limit), s.cases(0.8, 0)).Refusal)
			for range 5 {
				c.Submit(api.TaskSpec{Action: "double", Target: "x"})
				c.Nodes[0].MustComplete(id, c.Nodes[0].MustLease(id), "0")
			}
		}
		s.require(api.TierDemand{Capability: "double:*", Tier: api.TierCertified, EvalSet: doubling})
		s.must(s.Admin.SetAutonomy(t.Context(), api.Autonomy{FleetID: "prod", Tier: api.LevelLearning, MinEvidence: 5}))
		s.receives("ada", "double", true)
		s.receives("fair", "double", false)
		s.must(s.Admin.SetAutonomy(t.Context(), api.Autonomy{FleetID: "prod", Tier: api.LevelLearning, MinEvidence: 50}))
		s.receives("ada", "double", false)
	})
}

func TestCollapsedResultsRevokeCertificate(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		s, n := school{c}, c.Nodes[0]
		s.must(nil, s.test(manifest("ada"), doubler(10), s.cases(0, 0)).Refusal)
		wrong := func(count int) {
			for i := range count {
				id := c.Submit(api.TaskSpec{Action: "double", Target: fmt.Sprint("live-", i)})
				n.MustComplete("ada", n.MustLease("ada"), "0")
				s.must(s.Admin.JudgeTask(t.Context(), id, api.TaskVerdict{}))
			}
		}
		wrong(2)
		s.must(nil, s.test(manifest("ada"), doubler(10), s.cases(0, 0)).Refusal) // two mistakes are no collapse
		wrong(30)
		c.Eventually("the revocation", func() error {
			if got, err := n.Certification(t.Context(), "ada"); err != nil || got.Valid || !strings.Contains(got.Why, "collapsed") {
				return fmt.Errorf("%+v, %v", got, err)
			}
			return nil
		})
		s.require(api.TierDemand{Capability: "double:*", Tier: api.TierCertified})
		s.must(s.Admin.Register(t.Context(), manifest("ada")))
		id := c.Submit(api.TaskSpec{FleetID: "prod", Action: "double", Target: "x"})
		if why, err := s.Admin.Why(t.Context(), id); !strings.Contains(fmt.Sprint(why), "once the cause of its wrong answers is fixed") {
			t.Errorf("%+v, %v", why, err)
		}
	})
}

// Neither the general tests nor a failed run of the owner's cases harm an agent.
func TestAgentTestsAreNoEvidence(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		s, ctx, ada := school{c}, t.Context(), manifest("ada")
		for range 2 {
			if r := s.test(ada, doubler(0), s.cases(0, 0)); nodetest.Code(r.Refusal) != "not_earned" {
				t.Fatalf("0 of 10: %+v", r)
			}
		}
		s.must(nil, s.test(ada, doubler(10), s.cases(0, 0)).Refusal)
		r := s.test(ada, doubler(10), agenttest.Config{})
		if e := new(api.Error); !errors.As(r.Refusal, &e) || !strings.Contains(e.Hint, "--cases") {
			t.Errorf("the general tests of an agent that rejects their input: %v", r.Refusal)
		}
		for _, n := range c.Nodes {
			if a, err := n.Agent(ctx, "ada"); err != nil || a.Completed+a.Failed+a.Lost != 0 {
				t.Errorf("%+v, %v; want no results", a, err)
			}
		}
		if got, err := s.Admin.Certificate(ctx, "ada"); err != nil || !got.Valid {
			t.Errorf("%+v, %v", got, err)
		}

		v, err := s.Admin.Submit(ctx, api.TaskSpec{FleetID: r.Report.FleetID, Action: "double", Target: "x"})
		if err == nil && v.Error == nil {
			t.Error("the fleet of a finished test accepts a task, whose failure would not count")
		}
		for _, fleet := range []string{"agent-test-production", "dedicated"} {
			s.must(s.Admin.SetFleetCertification(ctx, api.FleetCertification{FleetID: fleet, OnlyAgent: "ada"}))
			c.Submit(api.TaskSpec{FleetID: fleet, Action: "double", Target: "x"})
			c.Nodes[0].MustComplete("ada", c.Nodes[0].MustLease("ada"), "0")
		}
		c.Eventually("the results of other fleets", func() error {
			if a, err := s.Admin.Agent(ctx, "ada"); err != nil || a.Completed != 2 {
				return fmt.Errorf("%+v, %v", a, err)
			}
			return nil
		})
	})
}

func TestTooFewDistinctCases(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		s, want := school{c}, fmt.Sprintf("at least %d distinct cases", agenttest.MinCases)
		for _, numbers := range [][]int{{1}, {1, 2, 3, 4, 5, 6, 7, 8, 9, 9, 9}} {
			r := s.test(manifest("ada"), doubler(10), s.casesOf(numbers, 0, 0))
			if nodetest.Code(r.Refusal) != "not_earned" || !strings.Contains(r.Refusal.Error(), want) {
				t.Errorf("%v: %+v, %v", numbers, r.Earned, r.Refusal)
			}
		}
	})
}

// summer returns an agent that needs the given time for each of the suite's tasks.
func summer(delay time.Duration) client.Handler {
	return func(ctx context.Context, t *client.Task) (any, error) {
		var q struct {
			Nonce   string
			Seconds int
		}
		if err := json.Unmarshal(t.Input, &q); err != nil {
			return nil, err
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(delay + time.Duration(q.Seconds)*time.Second):
			return map[string]any{"nonce": q.Nonce, "sum": 42}, nil
		}
	}
}

var essentialTests = []string{api.TestReachable, api.TestBlueprint, api.TestWork, api.TestSchema, api.TestSecret}

func TestUselessAgentsGetNoCertificate(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		cat := func(_ context.Context, t *client.Task) (any, error) { return t.Lease, nil }
		constant := func(context.Context, *client.Task) (any, error) { return "done", nil }
		for name, x := range map[string]struct {
			h   client.Handler
			cfg agenttest.Config
		}{
			"cat":      {cat, agenttest.Config{Only: []string{api.TestReachable, api.TestWork}}},
			"constant": {constant, agenttest.Config{Only: essentialTests}},
			"skipper":  {constant, agenttest.Config{Only: essentialTests, Skip: []string{api.TestSchema}}},
			"late":     {summer(15 * time.Second), agenttest.Config{Only: essentialTests, Limit: 10 * time.Second}},
		} {
			if r := (school{c}).test(manifest(name), x.h, x.cfg); nodetest.Code(r.Refusal) != "not_earned" {
				t.Errorf("%s: %+v, %v", name, r.Earned, r.Refusal)
			}
		}
	})
}

// The run outlasts the test fleet's initial lifetime of ten minutes.
func TestSlowAgentPasses(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		cfg := agenttest.Config{Only: append([]string{api.TestLease, api.TestNodeLoss, api.TestFenced}, essentialTests...)}
		if r := (school{c}).test(manifest("slow"), summer(105*time.Second), cfg); r.Refusal != nil || len(r.Earned.Passed) != 7 {
			t.Errorf("%+v, %v", r.Report.Tests, r.Refusal)
		}
	})
}

func TestBlueprintRequirementNeedsVerifiedBlueprint(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		s, ctx, ada := school{c}, t.Context(), manifest("ada")
		s.must(s.Admin.SubmitBlueprint(ctx, "---\nname: small\nmodel: m\nos: [linux]\n---\n"))
		s.must(s.Admin.VerifyBlueprint(ctx, "small", "a host"))
		s.require(api.TierDemand{Capability: "*:*", Tier: api.TierBlueprint}, api.TierDemand{Capability: "ship:*", Tier: api.TierReady})
		ada.Blueprint = "small"
		for _, m := range []api.Manifest{ada, manifest("bob")} {
			s.must(nil, s.test(m, summer(0), agenttest.Config{Only: essentialTests}).Refusal)
		}
		for _, action := range []string{"double", "ship"} {
			s.receives("ada", action, true)
			s.receives("bob", action, false)
		}
		s.must(nil, s.Admin.RemoveBlueprint(ctx, "small"))
		s.receives("ada", "double", false)
		s.receives("ada", "ship", false)
	})
}

func TestCommandDigestIsHidden(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		seen := map[string]string{}
		for i, id := range []string{"ada", "ada", "guesser"} {
			a, err := c.Nodes[i].Register(t.Context(), manifest(id))
			if err != nil || a.Version == "" || strings.HasPrefix(a.Version, api.CommandVersion) {
				t.Fatalf("%+v, %v", a, err)
			}
			seen[a.AgentVersion] += id + " "
		}
		if len(seen) != 2 {
			t.Errorf("agents by version: %v; want one version per ID, on every node", seen)
		}
	})
}
