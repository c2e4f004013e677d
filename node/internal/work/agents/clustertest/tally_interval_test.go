//go:build integration

package clustertest_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestEdgePresetWritesTalliesOnceAMinute(t *testing.T) {
	edge := func(cfg *node.Config) { cfg.TallyInterval = node.Edge().TallyInterval }
	nodetest.Run(t, nodetest.Options{Nodes: 1, Config: edge}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		c.Register("w", "x:y")
		c.Advance(15 * time.Second)
		before, _ := n.Router().Store.ShardStatus(ledger.ControlShard)
		const tasks = 24
		for range tasks {
			c.Submit(api.TaskSpec{Action: "x", Target: "y"})
			c.Settle("w", c.Lease("w"), api.Settlement{Verdict: "complete"})
			c.Advance(5 * time.Second)
		}
		if after, _ := n.Router().Store.ShardStatus(ledger.ControlShard); after.Applied-before.Applied != 2 {
			t.Errorf("%d writes to the control shard in two minutes, want 2", after.Applied-before.Applied)
		}
		n.Restart()
		c.AwaitReady()
		c.Advance(5 * time.Second)
		if a, err := c.Admin.Agent(t.Context(), "w"); err != nil || a.Completed != tasks {
			t.Errorf("%d completions after a restart (%v), want %d", a.Completed, err, tasks)
		}
	})
}
