package clustertest_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// Requests arrive before, while and after the expiry of their lease commits. Each one that succeeds must get a full lease.
func TestAcknowledgedRenewalOutlivesAPendingExpiry(t *testing.T) {
	const actions, step = 80, 10 * time.Millisecond
	for _, request := range []string{"renew", "declare"} {
		t.Run(request, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Shards: 1, Latency: 20 * time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
				ctx, leader := t.Context(), c.Leader(1)
				c.ExpectCode("", nodetest.Err(c.Admin.PutFleet(ctx, api.Fleet{FleetID: api.DefaultFleet, AutoApprove: []string{"pay:*"}})))
				extend := func(a api.ActionRequest, v api.ActionVerdict) bool {
					if request == "renew" {
						_, err := leader.Renew(ctx, v.TaskID, api.Claim{AgentID: a.AgentID, Epoch: v.Epoch})
						if err != nil {
							c.ExpectCode("task_in_doubt", err)
						}
						return err == nil
					}
					_, err := c.Admin.Declare(ctx, a)
					if err != nil {
						c.ExpectCode("unknown_verify_first", err)
					}
					return err == nil
				}
				var extended atomic.Int32
				var running sync.WaitGroup
				for i := range actions {
					a := api.ActionRequest{AgentID: "payer", TaskSpec: api.TaskSpec{Action: "pay", Target: "bank", Guarantee: "exactly_once",
						IdempotencyKey: fmt.Sprint(i), LeaseSeconds: 2, Verify: []byte(`{"action":"check"}`)}}
					v := leader.ExpectDecision(a, api.DecisionGo)
					running.Go(func() {
						delay := 1800*time.Millisecond + time.Duration(i)*step
						c.Advance(delay)
						if !extend(a, v) {
							return
						}
						extended.Add(1)
						c.Advance(time.Second)
						if task, err := leader.Task(ctx, v.TaskID, 0); err != nil || task.State != "running" {
							t.Errorf("the lease was extended after %v, but a second later the task is %s (error %v)", delay, task.State, err)
						}
					})
				}
				running.Wait()
				if n := extended.Load(); n == 0 || n == actions {
					t.Errorf("%d of %d requests succeeded, so they did not span the expiry", n, actions)
				}
			})
		})
	}
}
