//go:build integration

package clustertest_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// The control shard's log is long, so the task shard leads again while the agent's earlier departures are replayed.
func TestReplayedDepartureEndsNoLaterLease(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 1}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		for range 300 {
			n.MustRegister("w", "do:it")
			c.ExpectCode("", n.Deregister(t.Context(), "w"))
		}
		c.Advance(time.Second)
		n.MustRegister("w", "do:it")
		id := c.Submit(api.TaskSpec{Action: "do", Target: "it", LeaseSeconds: 3600})
		claim := api.Claim{AgentID: "w", Epoch: c.Lease("w").Epoch}
		for range 3 {
			c.Advance(2 * time.Second)
			n.Kill()
			n.Restart()
			c.Advance(time.Second)
			c.ExpectCode("", nodetest.Err(n.Renew(t.Context(), id, claim)))
		}
	})
}
