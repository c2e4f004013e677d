//go:build integration

package clustertest_test

import (
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/policy/trust"
)

// evaluate has ada answer cases in the fleet prod, and judges the first of them correct.
func (s school) evaluate(set string, correct, cases int) {
	s.T().Helper()
	n := s.Nodes[0]
	for i := range cases {
		id := s.Submit(api.TaskSpec{FleetID: "prod", SessionID: "eval-k3v7q2m4x6ab", Action: "double", Target: "x"})
		n.MustComplete("ada", n.MustLease("ada"), "0")
		s.must(s.Admin.JudgeTask(s.T().Context(), id, api.TaskVerdict{Correct: i < correct, EvalSet: set}))
	}
	s.Advance(2 * trust.BatchInterval)
}

func TestEvaluationNeverStopsProduction(t *testing.T) {
	before := map[string]func(school){
		"first":             func(school) {},
		"after a live task": func(s school) { s.receives("ada", "double", true) },
		"on the set of a certificate": func(s school) {
			s.must(nil, s.test(replica("ada", "2"), doubler(10), s.cases(0, 0)).Refusal)
		},
	}
	for name, prepare := range before {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
				s := school{c}
				s.must(s.Admin.SetAutonomy(t.Context(), api.Autonomy{FleetID: "prod", Tier: api.LevelReliable}))
				s.must(s.Admin.Register(t.Context(), replica("ada", "1")))
				s.Advance(2 * trust.BatchInterval)
				s.receives("ada", "double", true)
				s.must(s.Admin.Register(t.Context(), replica("ada", "2")))
				prepare(s)
				s.evaluate(doubling, 12, 60)
				s.receives("ada", "double", true)
				c.RestartAll()
				s.must(s.Admin.Register(t.Context(), replica("ada", "2")))
				s.receives("ada", "double", true)
				c.VerifyLedgers()
			})
		})
	}
}

func TestEvaluationEarnsNoTier(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		s := school{c}
		s.must(s.Admin.Register(t.Context(), replica("ada", "1")))
		s.Advance(2 * trust.BatchInterval)
		s.evaluate(otherSet, 30, 30)
		s.wantEvidence("ada", 30, 0)
		for _, a := range []api.Autonomy{{Tier: api.LevelTrusted}, {Tier: api.LevelReliable, MinEvidence: 20}} {
			a.FleetID = "prod"
			s.must(s.Admin.SetAutonomy(t.Context(), a))
			s.receives("ada", "double", false)
		}
	})
}
