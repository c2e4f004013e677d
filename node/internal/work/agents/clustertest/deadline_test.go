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

func TestNoTaskStartsAfterItsDeadlineAtBoot(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		var runs atomic.Int32
		work := client.WorkConfig{Manifest: c.Manifest("valve", "open:valve"), Concurrency: 8, Handler: func(context.Context, *client.Task) (any, error) {
			runs.Add(1)
			return nil, nil
		}}
		for boot := range 50 {
			ids := n.MustSubmitMany(4, api.TaskSpec{Action: "open", Target: "valve", Deadline: new(time.Now().Add(time.Minute))})
			n.Kill()
			c.Advance(time.Hour)
			n.Restart()
			ctx, stop := context.WithCancel(t.Context())
			ended := make(chan error)
			go func() { ended <- n.WorkWith(ctx, work) }()
			c.Advance(5 * time.Second)
			stop()
			<-ended
			for _, id := range ids {
				if x := n.MustTask(id); x.State != "timed_out" || x.Attempts != 0 || runs.Load() != 0 {
					t.Fatalf("boot %d: %s after %d attempts and %d runs, want timed_out and none", boot, x.State, x.Attempts, runs.Load())
				}
			}
		}
	})
}

// Timers fire every 100 ms, so one of these deadlines passes between two ticks.
func TestDeadlineDoesNotWaitForItsTimer(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("w", "x:y")
		for i := range 5 {
			deadline := time.Now().Add(time.Second + time.Duration(i)*23*time.Millisecond)
			spec := api.TaskSpec{Action: "x", Target: "y", Deadline: &deadline}
			c.Submit(spec)
			held := c.Lease("w")
			waiting := c.Submit(spec)
			c.Advance(time.Until(deadline) + time.Millisecond)
			if got, err := c.Leader(1).Lease(t.Context(), api.LeaseRequest{AgentID: "w"}); err != nil || len(got.Tasks) > 0 {
				t.Fatalf("round %d: leased %d tasks after their deadline (%v), want none", i, len(got.Tasks), err)
			}
			if _, err := c.Admin.Start(t.Context(), held.TaskID, api.Claim{AgentID: "w", Epoch: held.Epoch}); err == nil {
				t.Fatalf("round %d: a start after the deadline was accepted", i)
			}
			c.AwaitState(waiting, "timed_out")
		}
	})
}

func TestInterruptedTaskNamesItsHolder(t *testing.T) {
	for name, timeout := range map[string]float64{"lease in memory": 0, "lease in the log": 3600} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
				c.Register("hung", "x:y")
				for _, state := range []string{"cancelled", "timed_out"} {
					id := c.Submit(api.TaskSpec{Action: "x", Target: "y", AttemptTimeoutSeconds: timeout, Deadline: new(time.Now().Add(6 * time.Second))})
					c.Lease("hung")
					if state == "cancelled" {
						if _, err := c.Admin.Cancel(t.Context(), id, ""); err != nil {
							t.Fatal(err)
						}
					}
					if x := c.AwaitState(id, state); x.AgentID != "hung" || x.Attempts != 1 {
						t.Errorf("%s: agent %q and %d attempts, want hung and 1", state, x.AgentID, x.Attempts)
					}
				}
			})
		})
	}
}
