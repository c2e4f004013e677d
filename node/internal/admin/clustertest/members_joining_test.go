package clustertest_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node/internal/admin/members"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// The administrator reads the members, waits for a shard's leader, and only then finds that the joining node is due.
func TestRemovalOfJoiningNodeOutlastsItsPromotion(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		control := c.Leader(0)
		joining := c.StartNode()
		c.ExpectCode("", nodetest.Err(control.AddNode(t.Context(), joining.ID, "", "ann")))
		c.AwaitMembership(joining, "joining")
		c.Advance(members.HealthyFor - time.Second)

		silent := c.Running(control, joining)[0]
		c.TransferLeader(1, silent)
		c.CutOneWay(control.Host, silent.Host)
		c.Advance(500 * time.Millisecond)
		c.ExpectCode("", nodetest.Err(control.RemoveNode(t.Context(), joining.ID, "ann")))
		c.Advance(members.HealthyFor)
		c.Heal()

		c.AwaitMembership(joining, "removed")
		joining.Stop()
	})
}

// An operator adds a node and removes another, without waiting in between.
func TestRemovalWaitsForAJoiningReplacement(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		control := c.Leader(0)
		leaving := c.Running(control)[0]
		joining := c.StartNode()
		c.ExpectCode("", nodetest.Err(control.AddNode(t.Context(), joining.ID, "", "ann")))
		c.AwaitMembership(joining, "joining")
		c.ExpectCode("", nodetest.Err(control.RemoveNode(t.Context(), leaving.ID, "ann")))
		for range 300 {
			c.Advance(100 * time.Millisecond)
			for shard := range uint32(3) {
				if status, _ := control.Router().Store.ShardStatus(shard); len(status.Voters) < 3 {
					t.Fatalf("shard %d has %d voters, want at least 3", shard, len(status.Voters))
				}
			}
		}
		c.AwaitMembership(leaving, "removed")
		leaving.Stop()
	})
}
