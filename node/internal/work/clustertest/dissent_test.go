//go:build integration

package clustertest_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestDissentIsCommittedBeforeItsRejection(t *testing.T) {
	const latency = 5 * time.Millisecond
	nodetest.Run(t, nodetest.Options{Latency: latency}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		leader := c.Leader(1)
		spec := task("", "decision")
		expectQuota(t, leader, "n", spec)
		spec.Target = "rust"
		expectQuota(t, leader, "idempotency_key_reused", spec)

		atRejection, _ := leader.Router().Store.ShardStatus(1)
		c.Advance(10 * latency)
		if later, _ := leader.Router().Store.ShardStatus(1); later.Commit != atRejection.Commit {
			t.Errorf("%d log entries committed after the rejection, want 0", later.Commit-atRejection.Commit)
		}
	})
}
