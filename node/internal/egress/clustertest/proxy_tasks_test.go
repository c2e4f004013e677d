//go:build integration

package clustertest_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestThrottledStepErrorDefersItsTask(t *testing.T) {
	for name, x := range map[string]struct {
		budget    api.Budget
		guarantee string
		code      string
		saved     int
	}{
		"daily":       {api.Budget{Name: "b", Money: 1}, "", "stale_lease", 1},
		"per task":    {api.Budget{Name: "b", TaskMoney: 1}, "", "", 2},
		"best effort": {api.Budget{Name: "b", Money: 1}, "best_effort", "", 2},
	} {
		t.Run(name, func(t *testing.T) {
			runPaidModel(t, func(t *testing.T, m *paidModel) {
				m.set(x.budget)
				id := m.Submit(api.TaskSpec{Action: "do", Target: "it", Guarantee: x.guarantee})
				l := m.Nodes[0].MustLease("w")
				m.burst(1, id, 1, 1, m.Nodes[0])
				m.burst(1, id, 0, 0, m.Nodes[0])
				r := api.StepsRequest{AgentID: "w", Epoch: l.Epoch, Steps: []api.StepRequest{{Name: "a", Value: []byte("1")}, {Name: "b", Error: "429"}}}
				m.ExpectCode(x.code, nodetest.Err(m.ClientOf(m.Nodes[0]).SaveSteps(t.Context(), id, r)))
				if task := m.Task(id); task.StepCount != x.saved || (task.State == "submitted" && task.Attempts == 0) != (x.code != "") {
					t.Errorf("%+v", task)
				}
			})
		})
	}
}

func TestThrottledStepErrorDefersItsTaskAtAnyNode(t *testing.T) {
	runPaidModel(t, func(t *testing.T, m *paidModel) {
		m.set(api.Budget{Name: "b", Money: 1})
		id := m.Submit(api.TaskSpec{Action: "do", Target: "it"})
		l := m.Nodes[0].MustLease("w")
		m.burst(1, id, 1, 1, m.Nodes[1])
		m.burst(1, id, 0, 0, m.Nodes[1])
		r := api.StepsRequest{AgentID: "w", Epoch: l.Epoch, Steps: []api.StepRequest{{Name: "b", Error: "over budget"}}}
		m.ExpectCode("stale_lease", nodetest.Err(m.ClientOf(m.Nodes[2]).SaveSteps(t.Context(), id, r)))
		if task := m.Task(id); task.StepCount != 0 || task.Attempts != 0 {
			t.Errorf("%d steps and %d attempts, want none", task.StepCount, task.Attempts)
		}
	})
}

func TestAmbiguousCallUnderALimitPerTask(t *testing.T) {
	runPaidModel(t, func(t *testing.T, m *paidModel) {
		start := func(parent string) api.Lease {
			id := m.Submit(api.TaskSpec{Action: "do", Target: "it", ParentTaskID: parent})
			l := m.Nodes[0].MustLease("w")
			m.ExpectCode("", nodetest.Err(m.Nodes[0].Start(t.Context(), id, api.Claim{AgentID: "w", Epoch: l.Epoch})))
			return l
		}
		expect := func(task, want string) {
			t.Helper()
			if got := m.call(m.Nodes[1].URL, task); !strings.Contains(got, want) {
				t.Errorf("got %s, want %s", got, want)
			}
		}
		first, second := start(""), start("")
		expect("", "ok")
		m.set(api.Budget{Name: "each", TaskMoney: 9})
		expect("", "X-Quorate-Task")
		expect(first.TaskID, "ok")
		m.Nodes[0].MustSettle("w", second, api.VerdictComplete)
		start(first.TaskID) // it shares its parent's account
		expect("", "ok")
	})
}

func TestPrefetchedTasksAreNotAmbiguous(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		call := pricedModel(c)
		c.ExpectCode("", nodetest.Err(c.Admin.PutBudget(t.Context(), api.Budget{Name: "each", TaskMoney: 9})))
		c.Nodes[0].MustSubmitMany(20, api.TaskSpec{Action: "do", Target: "it"})
		defer c.StartWorker(c.ClientOf(c.Nodes[0]), client.WorkConfig{Manifest: nodetest.Manifest("bot", 0, "do:it"), Concurrency: 1,
			Handler: func(context.Context, *client.Task) (any, error) {
				c.Advance(time.Millisecond)
				call(c.Nodes[1])
				return nil, nil
			}})()
		expectOneCallPerTask(c, 20)
	})
}
