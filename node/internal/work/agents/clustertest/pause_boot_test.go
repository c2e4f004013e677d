//go:build integration

package clustertest_test

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// After a power cut, a replica applies the end of its log only when its shard has a leader again. A task shard
// usually has one before the control shard.
func TestPauseHoldsRightAfterAPowerCut(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4, Latency: time.Millisecond, DiskFaults: true}, func(t *testing.T, c *nodetest.Cluster) {
		var starts atomic.Int32
		c.StartWorker(c.Admin, client.WorkConfig{Manifest: c.Manifest("payer", "pay:bank"), Concurrency: 8,
			Handler: func(context.Context, *client.Task) (any, error) {
				starts.Add(1)
				return nil, nil
			}})
		pause := api.Pause{Capability: "pay:*"}
		rng := rand.New(rand.NewPCG(1, 2))
		for round := range 8 {
			c.ExpectCode("", nodetest.Err(c.Admin.PauseTasks(t.Context(), pause)))
			starts.Store(0)
			var ids []string
			for range 8 {
				ids = append(ids, c.Submit(api.TaskSpec{Action: "pay", Target: "bank"}))
			}
			for _, n := range c.Nodes {
				n.PowerCut(rng)
			}
			for _, n := range c.Nodes {
				n.Restart()
			}
			c.Advance(20 * time.Second)
			if n := starts.Load(); n != 0 {
				t.Fatalf("round %d: %d starts during the pause, want none", round, n)
			}
			c.ExpectCode("", nodetest.Err(c.Admin.ResumeTasks(t.Context(), pause)))
			for _, id := range ids {
				c.AwaitState(id, "completed")
			}
		}
	})
}
