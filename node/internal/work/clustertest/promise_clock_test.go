//go:build integration

package clustertest_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestRestartWithAClockAheadDoesNotShortenAPromise(t *testing.T) {
	const lease = 30 * time.Second
	for _, hook := range []string{"verify", "rollback", "rollback requested after the restart"} {
		t.Run(hook, func(t *testing.T) {
			var ahead atomic.Int64
			options := nodetest.Options{Nodes: 1, Config: func(cfg *node.Config) {
				cfg.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
			}}
			nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
				ctx, n := t.Context(), c.Nodes[0]
				autoApprovePayments(c)
				payment := verifiedPayment(1, lease.Seconds())
				if hook != "verify" {
					payment.Rollback = []byte(`{"action":"refund"}`)
				}
				if hook == "rollback" {
					payment.Verify = nil
				}
				granted := time.Now()
				v := n.ExpectDecision(payment, api.DecisionGo)
				c.ExpectCode("", nodetest.Err(c.Admin.Cancel(ctx, v.TaskID, "no longer wanted")))
				for range 2 {
					n.Kill()
					ahead.Add(int64(time.Hour))
					n.Restart()
					c.AwaitReady()
				}
				if hook == "rollback requested after the restart" {
					status, body := n.Fetch("POST", "/v1/tasks/"+v.TaskID+"/rollback", "", `{}`)
					if status >= 300 {
						t.Fatalf("the rollback request got %d %s", status, body)
					}
				}
				if hook == "verify" {
					denyEveryPayment(c)
					c.AwaitState(v.TaskID, "cancelled")
				} else {
					c.Register("refunder", "refund:bank")
					c.Lease("refunder")
				}
				if waited := time.Since(granted); waited < lease || waited > lease+5*time.Second {
					t.Errorf("the hook took effect after %v, want just after the lease of %v", waited, lease)
				}
			})
		})
	}
}

// The time that has passed under one leader counts under the next, also if the shard was idle.
func TestLeaderChangeDoesNotRestartTheWaitForAHolder(t *testing.T) {
	const lease, slack = time.Minute, 15 * time.Second
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		autoApprovePayments(c)
		denyEveryPayment(c)
		granted := time.Now()
		v := c.Leader(1).ExpectDecision(verifiedPayment(1, lease.Seconds()), api.DecisionGo)
		c.ExpectCode("", nodetest.Err(c.Admin.Cancel(t.Context(), v.TaskID, "no longer wanted")))
		c.Advance(lease - slack)
		c.MoveLeaders(1)
		c.AwaitState(v.TaskID, "cancelled")
		if waited := time.Since(granted); waited < lease || waited > lease+slack {
			t.Errorf("the verifier's answer counted after %v, want within %v after the lease of %v", waited, slack, lease)
		}
		c.VerifyLedgers()
	})
}

// Clocks that differ by less than two seconds are not corrected.
func TestGoAtANodeWhoseClockIsAheadEndsWithItsLease(t *testing.T) {
	options := nodetest.Options{Config: func(cfg *node.Config) {
		if cfg.NodeID == "n3" {
			cfg.Now = func() time.Time { return time.Now().Add(1500 * time.Millisecond) }
		}
	}}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		autoApprovePayments(c)
		c.TransferLeader(1, c.Nodes[0])
		c.Advance(2 * time.Second) // past the timestamps of an earlier leader
		v := c.Nodes[2].ExpectDecision(verifiedPayment(1, 60), api.DecisionGo)
		if early := c.Task(v.TaskID).LeaseExpires.Sub(v.LeaseExpiresAt); early < 0 || early > time.Second {
			t.Errorf(`"go" ends %v before the leader's lease, want 0 to 1 s`, early)
		}
	})
}

func TestPromiseSurvivesASnapshotAndARestore(t *testing.T) {
	const lease = 2 * time.Minute
	for _, transfer := range []string{"snapshot", "restore"} {
		t.Run(transfer, func(t *testing.T) {
			var ahead atomic.Int64
			options := nodetest.Options{LogRetain: 16, Config: func(cfg *node.Config) {
				cfg.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
			}}
			nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
				autoApprovePayments(c)
				behind := c.Follower(1)
				behind.Stop()
				granted := time.Now()
				v := c.Leader(1).ExpectDecision(verifiedPayment(1, lease.Seconds()), api.DecisionGo)
				c.ExpectCode("", nodetest.Err(c.Admin.Cancel(t.Context(), v.TaskID, "no longer wanted")))
				if transfer == "restore" {
					c.Restore(node.RestoreConfig{Backup: c.Backup()})
				} else {
					for range 100 { // the leader truncates its log
						c.Submit(api.TaskSpec{Action: "do", Target: "it"})
						c.Advance(500 * time.Millisecond)
					}
					behind.Restart()
					c.AwaitReady()
				}
				ahead.Store(int64(time.Hour))
				c.RestartAll()
				c.TransferLeader(1, behind)
				denyEveryPayment(c)
				c.Advance(time.Until(granted.Add(lease)))
				expect(t, "the state at the promised end", c.Task(v.TaskID).State, "unknown")
				c.Advance(lease / 2)
				c.AwaitState(v.TaskID, "cancelled")
				c.VerifyLedgers()
			})
		})
	}
}

// A node accepts a change of its clock after 30 seconds, and records no clock step for less than two seconds.
func TestSmallClockStepDoesNotShortenAPromise(t *testing.T) {
	const lease = time.Minute
	for _, end := range []string{"cancelled", "failed"} {
		t.Run(end, func(t *testing.T) {
			var ahead atomic.Int64
			options := nodetest.Options{Nodes: 1, Config: func(cfg *node.Config) {
				cfg.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
			}}
			nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
				autoApprovePayments(c)
				denyEveryPayment(c)
				payment := verifiedPayment(1, lease.Seconds())
				payment.RetryPolicy = &api.RetryPolicy{MaxRetries: new(0)}
				granted := time.Now()
				v := c.Nodes[0].ExpectDecision(payment, api.DecisionGo)
				if end == "cancelled" {
					c.ExpectCode("", nodetest.Err(c.Admin.Cancel(t.Context(), v.TaskID, "no longer wanted")))
				}
				ahead.Store(int64(1900 * time.Millisecond))
				c.Advance(lease / 2)
				c.AwaitState(v.TaskID, end)
				if waited := time.Since(granted); waited < lease {
					t.Errorf("the verifier's answer counted after %v, within the lease of %v", waited, lease)
				}
			})
		})
	}
}
