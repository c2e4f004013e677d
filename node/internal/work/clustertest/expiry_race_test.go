//go:build integration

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

func verifiedPayment(number int, leaseSeconds float64) api.ActionRequest {
	return api.ActionRequest{AgentID: "payer", TaskSpec: api.TaskSpec{Action: "pay", Target: "bank", Guarantee: "exactly_once",
		IdempotencyKey: fmt.Sprint(number), LeaseSeconds: leaseSeconds, Verify: []byte(`{"action":"check"}`)}}
}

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
					a := verifiedPayment(i, 2)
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

func TestRepeatedHandoffAcceptRenewsTheLease(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 1}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, n := t.Context(), c.Nodes[0]
		c.Register("a", "do:it")
		c.Register("b", "do:it")
		id := c.Submit(api.TaskSpec{Action: "do", Target: "it", LeaseSeconds: 10})
		offer, err := n.Offer(ctx, api.Offer{TaskID: id, AgentID: "a", Epoch: c.Lease("a").Epoch, ToAgent: "b", Context: api.Pack{Description: "continue"}})
		c.ExpectCode("", err)
		for range 2 {
			c.ExpectCode("", nodetest.Err(n.AcceptHandoff(ctx, offer.HandoffID, api.HandoffReply{AgentID: "b"})))
			c.Advance(8 * time.Second)
			if state := c.Task(id).State; state != "running" {
				t.Errorf("the task is %s within its lease", state)
			}
		}
	})
}

// A node is cut off between granting an action and checking its holder, who gets "go" from another node meanwhile.
func TestFailedCheckDoesNotReleaseAnActionInProgress(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 1, Secure: true, Latency: 20 * time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		leader, follower := c.Leader(1), c.Follower(1)
		c.ExpectCode("", nodetest.Err(c.Admin.PutFleet(t.Context(), api.Fleet{FleetID: api.DefaultFleet, AutoApprove: []string{"pay:*"}})))
		ctx := api.WithCaller(t.Context(), api.Caller{Name: "payer", Known: api.KnownToken, Roles: []string{api.RoleAgent, api.RoleApprover}})
		actions := make([]api.ActionRequest, 30)
		ids := make([]string, len(actions))
		for i := range actions {
			actions[i] = verifiedPayment(i, 600)
			v := leader.ExpectDecision(actions[i], api.DecisionGo)
			ids[i] = v.TaskID
			c.Settle("payer", api.Lease{TaskID: v.TaskID, Epoch: v.Epoch}, api.Settlement{Verdict: api.VerdictRelease, NotDone: true})
			c.AwaitState(v.TaskID, "ready")
		}
		var first sync.WaitGroup
		for i := range actions {
			first.Go(func() { _, _ = follower.Declare(ctx, actions[i:i+1], "payer") }) // the caller gives up on it
			c.Advance(10 * time.Millisecond)
		}
		c.Partition(follower)
		healed := time.After(12 * time.Second) // after the check has timed out
		c.ExpectCode("", nodetest.Err(leader.Declare(ctx, actions, "")))
		<-healed
		c.Heal()
		first.Wait()
		for _, id := range ids {
			if state := c.Task(id).State; state != "running" && state != "unknown" {
				t.Errorf("an action in progress is %s", state)
			}
		}
	})
}
