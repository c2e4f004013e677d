//go:build integration

package clustertest_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/work/dispatch"
)

// The tasks that a lease call skips are queued again by the time it returns.
func TestSelectionReturnsSkippedTasksFirst(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Latency: 10 * time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("a", "fix:shop")
		skipped, err := ledger.ParseTaskID(c.Submit(api.TaskSpec{Action: "fix", Target: "shop"}))
		if err != nil {
			t.Fatal(err)
		}
		wanted := c.Submit(api.TaskSpec{Action: "fix", Target: "shop"})
		leader, follower := c.Leader(1), c.Follower(1)
		ctx := dispatch.WithSelection(t.Context(), dispatch.Selection{Capabilities: []string{"fix:shop"}, TaskID: wanted})
		got, err := follower.Lease(ctx, api.LeaseRequest{AgentID: "a", WaitSeconds: 30})
		if err != nil || len(got.Tasks) != 1 || got.Tasks[0].TaskID != wanted {
			t.Fatalf("leased %+v, %v", got, err)
		}
		if l, _, _ := leader.Router().LeaseTable(1).Overlay(skipped); l.Agent != "" {
			t.Errorf("the skipped task is still leased: %+v", l)
		}
	})
}
