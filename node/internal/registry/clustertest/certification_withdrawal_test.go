//go:build integration

package clustertest_test

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// judged has ada complete tasks, gives each the same verdict, and returns their IDs.
func (s school) judged(count int, correct bool) (ids []string) {
	for range count {
		id := s.Submit(api.TaskSpec{Action: "double", Target: "x"})
		s.Nodes[0].MustComplete("ada", s.Nodes[0].MustLease("ada"), "0")
		s.must(s.Admin.JudgeTask(s.T().Context(), id, api.TaskVerdict{Correct: correct, EvalSet: doubling}))
		ids = append(ids, id)
	}
	return ids
}

func (s school) withdraw(ids ...string) {
	s.T().Helper()
	for _, id := range ids {
		s.must(nil, s.Admin.WithdrawVerdict(s.T().Context(), id, "wrong scorer"))
	}
}

func (s school) awaitCertificate(valid bool) {
	s.T().Helper()
	s.Eventually(fmt.Sprint("a certificate whose validity is ", valid), func() error {
		if got, err := s.Admin.Certificate(s.T().Context(), "ada"); err != nil || got.Valid != valid {
			return fmt.Errorf("%+v, %v", got, err)
		}
		return nil
	})
}

func TestWithdrawalUndoesVerdicts(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		s, ctx := school{c}, t.Context()
		r := s.test(manifest("ada"), doubler(10), s.cases(0, 0))
		s.judged(2, true)
		s.judged(1, false)
		run := append(s.judged(30, false), s.judged(3, true)...)
		s.awaitCertificate(false)
		s.withdraw(run[0])
		s.awaitCertificate(false)
		s.withdraw(run...)
		s.awaitCertificate(true)

		c.RestartAll()
		s.withdraw(run...)
		c.Eventually("the record from before the run", func() error {
			a, err := s.Admin.Agent(ctx, "ada")
			s.must(nil, err)
			e, err := s.Admin.AgentEvidence(ctx, "ada")
			if err != nil || a.Failed != 1 || e.Evidence[0].Good != 2 || e.Evidence[0].Bad != 1 {
				return fmt.Errorf("%+v, %+v, %v", a, e, err)
			}
			return nil
		})
		if _, err := s.Admin.JudgeTask(ctx, run[0], api.TaskVerdict{}); nodetest.Code(err) != "already_judged" || c.Task(run[0]).Verdict != nil {
			t.Errorf("a verdict after the withdrawal: %v", err)
		}

		s.awaitCertificate(true)
		page, err := s.Admin.Tasks(ctx, api.TaskFilter{FleetID: r.Report.FleetID})
		s.must(nil, err)
		for _, task := range page.Tasks {
			s.withdraw(task.TaskID)
		}
		s.withdraw(run[0])
		s.awaitCertificate(false)
	})
}

func TestWithdrawalDoesNotCertifyAChangedAgent(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		s, ada := school{c}, manifest("ada")
		s.must(nil, s.test(ada, doubler(10), s.cases(0, 0)).Refusal)
		run := s.judged(30, false)
		s.awaitCertificate(false)
		ada.Capabilities = ada.Capabilities[:1]
		s.must(s.Admin.Register(t.Context(), ada))
		s.withdraw(run...)
		s.awaitCertificate(false)
	})
}
