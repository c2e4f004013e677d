//go:build integration

package clustertest_test

import (
	"context"
	"testing"
	"time"

	"github.com/quorate/quorate/node/internal/nodetest"
)

// A new leader knows nothing about a follower until its first response arrives.
func TestLeadershipTransferReportsNoLaggingReplica(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		const shard = 1
		c.Net.SetLatency(5 * time.Millisecond)
		c.Advance(10 * time.Second)
		next := c.Follower(shard)
		for i := range 100 {
			c.Go(func(ctx context.Context) {
				c.Advance(time.Duration(i) * time.Millisecond)
				status, err := next.Cluster(ctx)
				if err != nil || len(status.Shards[shard].Lagging) > 0 {
					t.Errorf("%d ms into the transfer: %+v, %v", i, status.Shards, err)
				}
			})
		}
		c.TransferLeader(shard, next)
		c.Advance(time.Second)
	})
}
