//go:build integration

package clustertest_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// The task is granted before the pause, but reaches the agent's node after it.
func TestPauseStopsAGrantInTransit(t *testing.T) {
	for name, x := range map[string]struct {
		attemptTimeout float64 // puts the lease in the log
		pauseOf        func(id string) api.Pause
	}{
		"capability": {0, func(string) api.Pause { return api.Pause{Capability: "pay:*"} }},
		"fleet":      {3600, func(string) api.Pause { return api.Pause{FleetID: api.DefaultFleet} }},
		"task":       {0, func(id string) api.Pause { return api.Pause{TaskID: id} }},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
				leader, agents, control := c.Nodes[0], c.Nodes[1], c.Nodes[2]
				c.TransferLeader(0, control)
				c.TransferLeader(1, leader)
				var starts atomic.Int32
				c.Go(func(ctx context.Context) {
					_ = agents.Work(ctx, c.Manifest("payer", "pay:bank"), func(context.Context, *client.Task) (any, error) {
						starts.Add(1)
						return nil, nil
					})
				})
				c.Advance(2 * time.Second)

				c.CutOneWay(leader.Host, agents.Host)
				id := leader.MustSubmit(api.TaskSpec{Action: "pay", Target: "bank", AttemptTimeoutSeconds: x.attemptTimeout})
				c.Advance(20 * time.Millisecond)
				if task := leader.MustTask(id); task.AgentID != "payer" {
					t.Fatalf("the task is %s with agent %q, want it granted", task.State, task.AgentID)
				}
				pause := x.pauseOf(id)
				_, err := c.ClientOf(control).PauseTasks(t.Context(), pause)
				c.ExpectCode("", err)
				c.Heal()
				c.Advance(time.Minute)
				if n := starts.Load(); n != 0 {
					t.Fatalf("%d starts during the pause, want none", n)
				}

				_, err = c.Admin.ResumeTasks(t.Context(), pause)
				c.ExpectCode("", err)
				if task := c.AwaitState(id, "completed"); task.Attempts != 1 {
					t.Errorf("%d attempts, want 1", task.Attempts)
				}
			})
		})
	}
}
