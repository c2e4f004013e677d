//go:build integration

package clustertest_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

func TestDeferredTaskWaitsForItsRecordedBudget(t *testing.T) {
	const quoted = "budget other is exhausted: the limit is 5 money a day"
	for name, fail := range map[string]func(*paidModel, api.Lease){
		"attempt": func(m *paidModel, l api.Lease) {
			m.Settle("w", l, api.Settlement{Verdict: api.VerdictFail, Error: quoted})
		},
		"step": func(m *paidModel, l api.Lease) {
			_, err := m.Admin.SaveSteps(m.T().Context(), l.TaskID, api.StepsRequest{AgentID: "w", Epoch: l.Epoch, Steps: []api.StepRequest{{Name: "ask", Error: quoted}}})
			m.ExpectCode("stale_lease", err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runPaidModel(t, func(t *testing.T, m *paidModel) {
				m.set(api.Budget{Name: "b", MonthMoney: 1})
				id := m.Submit(api.TaskSpec{Action: "do", Target: "it"})
				l := m.Lease("w")
				m.burst(1, id, 1, 1, m.Nodes[0])
				m.burst(1, id, 0, 0, m.Nodes[0])
				m.Advance(time.Second)
				fail(m, l)
				expect := func(money float64, state string) {
					m.set(api.Budget{Name: "b", MonthMoney: money})
					m.Advance(5 * time.Second)
					if got := m.Task(id); got.State != state || got.CauseCode != "budget_spent" {
						t.Errorf("limit %g: the task is %s with cause %q, want %s with budget_spent", money, got.State, got.CauseCode, state)
					}
				}
				expect(0.5, "submitted")
				expect(2, "ready")
			})
		})
	}
}
