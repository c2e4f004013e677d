//go:build integration

package clustertest_test

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestRenewalOfACancelledEffectNamesTheCancellation(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 1}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, leader := t.Context(), c.Leader(1)
		c.ExpectCode("", nodetest.Err(c.Admin.PutFleet(ctx, api.Fleet{FleetID: api.DefaultFleet, AutoApprove: []string{"pay:*"}})))
		payment := verifiedPayment(1, 60)
		v := leader.ExpectDecision(payment, api.DecisionGo)
		c.ExpectCode("", nodetest.Err(c.Admin.CancelTree(ctx, v.TaskID, "test")))
		_, err := leader.Renew(ctx, v.TaskID, api.Claim{AgentID: payment.AgentID, Epoch: v.Epoch})
		c.ExpectCode("task_in_doubt", err)
		if !strings.Contains(err.Error(), "was cancelled") {
			t.Errorf("the renewal returned %q, want it to name the cancellation", err)
		}
	})
}
