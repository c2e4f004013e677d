//go:build integration

package clustertest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func autoApprovePayments(c *nodetest.Cluster) {
	c.T().Helper()
	c.ExpectCode("", nodetest.Err(c.Admin.PutFleet(c.T().Context(), api.Fleet{FleetID: api.DefaultFleet, AutoApprove: []string{"pay:*"}})))
}

// leasePaymentAt leases an exactly_once payment of 60 s to the agent "payer", which sends no start.
func leasePaymentAt(c *nodetest.Cluster, n *nodetest.Node, key int) api.Lease {
	c.T().Helper()
	autoApprovePayments(c)
	n.MustRegister("payer", "pay:bank")
	c.Submit(verifiedPayment(key, 60).TaskSpec)
	return n.MustLease("payer")
}

func TestRestartedNodeKeepsTheLeasesThatItDelivered(t *testing.T) {
	for _, down := range []time.Duration{0, 20 * time.Second} {
		t.Run(fmt.Sprint("down for ", down), func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
				c.AwaitPlacement()
				leader, follower := c.Leader(1), c.Follower(1)
				payment := leasePaymentAt(c, follower, 1)
				c.Advance(time.Second)
				follower.Kill()
				c.Advance(down)
				follower.Restart()
				c.Advance(15 * time.Second)
				if task := leader.MustTask(payment.TaskID); task.State != "running" || task.Epoch != payment.Epoch {
					t.Fatalf("within its lease, the payment is %s at epoch %d, want running at %d", task.State, task.Epoch, payment.Epoch)
				}
				leader.MustComplete("payer", payment, `"paid"`)
			})
		})
	}
}

// A leader of version 0.3.0 believes every denial, so the restarted node must not give one.
func TestRestartedNodeDeniesOnlyNewGrantsToAnOlderLeader(t *testing.T) {
	type question struct {
		ID    any    `json:"id"`
		Epoch uint64 `json:"epoch"`
	}
	nodetest.Run(t, nodetest.Options{Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		leader, follower := c.Leader(1), c.Follower(1)
		delivered := leasePaymentAt(c, follower, 1)
		follower.Kill()
		follower.Restart()
		c.AwaitReady()
		c.Advance(10 * time.Second)
		neverSent := leasePaymentAt(c, leader, 2)
		var questions []question
		for _, l := range []api.Lease{delivered, neverSent} {
			id, err := leader.Router().TaskID(l.TaskID)
			c.ExpectCode("", err)
			questions = append(questions, question{id, l.Epoch})
		}
		held, err := route.CallPeer[[]question, []bool](t.Context(), leader.Router(), follower.Router().ID.RaftID, route.MethodHolding, questions)
		if got := fmt.Sprint(held); err != nil || got != "[true false]" {
			t.Errorf("the answers for a grant before and after the restart are %s (error %v), want [true false]", got, err)
		}
	})
}

// A rejected request makes a node drop its record of the task's lease.
func TestNodeDoesNotDenyALeaseThatItHasDropped(t *testing.T) {
	for _, request := range []string{"renew", "complete"} {
		t.Run(request, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
				c.AwaitPlacement()
				follower := c.Follower(1)
				payment := leasePaymentAt(c, follower, 1)
				if request == "renew" {
					c.ExpectCode("stale_lease", nodetest.Err(follower.Renew(t.Context(), payment.TaskID, api.Claim{AgentID: "other", Epoch: payment.Epoch})))
				} else {
					c.ExpectCode("stale_lease", follower.MustSettle("other", payment, api.VerdictComplete).Error)
				}
				c.Advance(15 * time.Second)
				if state := c.Task(payment.TaskID).State; state != "running" {
					t.Errorf("within its lease, the payment is %s, want running", state)
				}
			})
		})
	}
}

// Both processes have the same incarnation, so the leader cannot tell the restart from a new connection.
func TestNodeOnAnOlderDiskKeepsTheLeasesThatItDelivered(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		follower, older := c.Follower(1), vfs.NewMem()
		follower.Stop()
		must(vfs.Clone(follower.FS, older, nodetest.DataDir, nodetest.DataDir))(t)
		follower.Restart()
		c.AwaitReady()
		c.Advance(5 * time.Second)
		payment := leasePaymentAt(c, follower, 1)
		follower.Kill()
		follower.FS = older
		c.Advance(4980 * time.Millisecond) // the leader asks before the lost entries cause an election
		follower.Restart()
		c.Advance(15 * time.Second)
		expect(t, "the payment's state within its lease", c.Task(payment.TaskID).State, "running")
	})
}
