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
