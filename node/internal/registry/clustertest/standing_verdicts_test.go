//go:build integration

package clustertest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestExperimentsSpareACertificate(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		s, n := school{c}, c.Nodes[0]
		s.must(nil, s.test(replica("ada", "1"), doubler(10), s.cases(0, 0)).Refusal)
		s.require(api.TierDemand{Capability: "double:*", Tier: api.TierCertified})
		s.judged(3, true)
		const run = "eval-k3v7q2m4x6ab"
		evaluate := func(fleet, session string, v api.TaskVerdict) (ids []string) {
			for range 12 {
				id := c.Submit(api.TaskSpec{FleetID: fleet, SessionID: session, Action: "double", Target: "x"})
				n.MustComplete("ada", n.MustLease("ada"), "0")
				s.must(s.Admin.JudgeTask(t.Context(), id, v))
				ids = append(ids, id)
			}
			return ids
		}
		for _, session := range []string{run, "of-the-case"} {
			evaluate("prod", session, api.TaskVerdict{EvalSet: otherSet})
			ids := evaluate("prod", session, api.TaskVerdict{Correct: true, EvalSet: otherSet})
			s.wantEvidence("ada", 3, 0)
			s.withdraw(ids...)
		}
		for range 2 * api.RestAfter {
			c.Submit(api.TaskSpec{SessionID: run, Action: "double", Target: "x", RetryPolicy: &api.RetryPolicy{MaxRetries: new(0)}})
			n.MustSettle("ada", n.MustLease("ada"), api.VerdictFail)
		}
		s.receives("ada", "double", true)
		s.wantEvidence("ada", 4, 0)

		evaluate("lab", run, api.TaskVerdict{Correct: true, EvalSet: doubling})
		evaluate("lab", run, api.TaskVerdict{EvalSet: doubling})
		s.wantEvidence("ada", 16, 12)
		s.awaitCertificate(false)
	})
}

func TestPassedTestRestoresACertificate(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		s := school{c}
		s.require(api.TierDemand{Capability: "double:*", Tier: api.TierCertified})
		s.must(nil, s.test(replica("ada", "1"), doubler(10), s.cases(0, 0)).Refusal)
		s.judged(12, false)
		s.awaitCertificate(false)
		s.must(nil, s.test(replica("ada", "1"), doubler(10), s.cases(0, 0)).Refusal)
		s.wantEvidence("ada", 0, 12)
		s.receives("ada", "double", true)
		c.RestartAll()
		s.awaitCertificate(true)
		s.judged(12, false)
		s.awaitCertificate(false)
	})
}

func TestVerdictsOnOwnTasksCount(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		s, n := school{c}, c.Nodes[0]
		worker, _ := n.ClientAs(api.NewToken{Name: "workers", Roles: []string{api.RoleAgent}})
		s.must(worker.Register(t.Context(), replica("ada", "1")))
		var ids []string
		for range 6 {
			v, err := worker.Submit(t.Context(), api.TaskSpec{Action: "double", Target: "x"})
			s.must(nil, err)
			n.MustComplete("ada", n.MustLease("ada"), "0")
			ids = append(ids, v.TaskID)
		}
		s.wantEvidence("ada", 0, 0)
		for i, id := range ids[:5] {
			s.must(s.Admin.JudgeTask(t.Context(), id, api.TaskVerdict{Correct: i < 2}))
		}
		s.wantEvidence("ada", 2, 3)
		s.withdraw(ids[0], ids[4])
		s.wantEvidence("ada", 1, 2)
	})
}

func TestExperimentsCountOnlyBeforeProduction(t *testing.T) {
	const run = "eval-k3v7q2m4x6ab"
	for session, keyPrefix := range map[string]string{run: "", "of-the-case": run + ":"} {
		t.Run(session, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
				s, n := school{c}, c.Nodes[0]
				s.must(s.Admin.Register(t.Context(), replica("ada", "1")))
				cases := 0
				submit := func() string {
					cases++
					return c.Submit(api.TaskSpec{SessionID: session, IdempotencyKey: fmt.Sprint(keyPrefix, cases), Action: "double", Target: "x",
						RetryPolicy: &api.RetryPolicy{MaxRetries: new(0)}})
				}
				evaluate := func() (ids []string) {
					for i := range 12 {
						ids = append(ids, submit())
						n.MustComplete("ada", n.MustLease("ada"), "0")
						s.must(s.Admin.JudgeTask(t.Context(), ids[i], api.TaskVerdict{Correct: i < 2, EvalSet: otherSet}))
					}
					for range 2 * api.RestAfter {
						submit()
						n.MustSettle("ada", n.MustLease("ada"), api.VerdictFail)
					}
					return ids
				}
				early := evaluate()
				s.wantEvidence("ada", 2, 10)
				if got, err := s.Admin.AgentEvidence(t.Context(), "ada"); err != nil || got.Evidence[0].Wrong > 0 {
					t.Errorf("got %+v and %v, want no wrong answers, which count towards a suspension", got, err)
				}
				s.receives("ada", "double", true)
				evaluate()
				s.wantEvidence("ada", 3, 10)
				c.RestartAll()
				s.must(s.Admin.Register(t.Context(), replica("ada", "1")))
				late := evaluate()
				s.wantEvidence("ada", 3, 10)
				s.withdraw(late...)
				s.wantEvidence("ada", 3, 10)
				s.withdraw(early...)
				s.wantEvidence("ada", 1, 0)
				s.must(s.Admin.Register(t.Context(), replica("ada", "2")))
				c.Advance(time.Second)
				evaluate()
				s.wantEvidence("ada", 3, 10)
			})
		})
	}
}
