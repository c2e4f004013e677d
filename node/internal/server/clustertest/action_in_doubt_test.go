//go:build integration

package clustertest_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// withVerifiedAction runs a test with an action whose verifier has no worker.
func withVerifiedAction(t *testing.T, test func(*testing.T, *nodetest.Cluster, api.ActionRequest)) {
	approve := func(c *node.Config) { c.AutoApprove = []string{"pay:*"} }
	payment := api.TaskSpec{Action: "pay", Target: "bank", Guarantee: "exactly_once", IdempotencyKey: "rent", Verify: []byte(`{"action":"find","target":"bank"}`)}
	nodetest.Run(t, nodetest.Options{Nodes: 1, Config: approve}, func(t *testing.T, c *nodetest.Cluster) {
		test(t, c, api.ActionRequest{AgentID: "clerk", TaskSpec: payment})
	})
}

func TestActionInDoubtReturnsTheErrorOfTheNode(t *testing.T) {
	withVerifiedAction(t, func(t *testing.T, c *nodetest.Cluster, action api.ActionRequest) {
		pay := func(context.Context, api.ActionVerdict) (any, error) { return nil, errors.New("the bank hung up") }
		_, _ = c.Admin.Action(t.Context(), action, pay) // it leaves the action unknown
		_, err := c.Admin.Action(t.Context(), action, pay)
		if e, ok := err.(*api.Error); !ok || e.Code != "unknown_verify_first" {
			t.Errorf("got %T (%[1]v), want an *api.Error with the code unknown_verify_first", err)
		}
	})
}

func TestActionInDoubtAfterARestoreWaitsOnlyIfItIsNew(t *testing.T) {
	withVerifiedAction(t, func(t *testing.T, c *nodetest.Cluster, action api.ActionRequest) {
		c.ExpectCode("", nodetest.Err(c.Admin.Declare(t.Context(), action)))
		backup := c.Backup()
		c.Advance(time.Second)
		c.Restore(node.RestoreConfig{Backup: backup})
		c.Advance(time.Second)
		c.ExpectCode("unknown_verify_first", nodetest.Err(c.Admin.Declare(t.Context(), action)))

		action.IdempotencyKey = "auto-pay-7" // a chosen key may look like a generated one
		if v, err := c.Admin.Declare(t.Context(), action); err != nil || v.Decision != api.DecisionWait {
			t.Errorf("a new action got the decision %q and the error %v, want wait", v.Decision, err)
		}
	})
}
