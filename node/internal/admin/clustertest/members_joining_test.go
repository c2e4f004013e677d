//go:build integration

package clustertest_test

import (
	"fmt"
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
		expectThreeVoters(c, control, 30*time.Second)
		c.AwaitMembership(leaving, "removed")
		leaving.Stop()
	})
}

// The node is admitted, but has not repeated its join request yet.
func TestRemovalWaitsForAnAdmittedReplacement(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		control := c.Leader(0)
		leaving := c.Running(control)[0]
		c.ExpectCode("", nodetest.Err(control.AddNode(t.Context(), "n4", "", "ann")))
		c.ExpectCode("", nodetest.Err(control.RemoveNode(t.Context(), leaving.ID, "ann")))
		expectThreeVoters(c, control, 3*time.Second)
		c.StartNode()
		expectThreeVoters(c, control, 30*time.Second)
		c.AwaitMembership(leaving, "removed")
		leaving.Stop()
	})
}

func TestRemovalWaitsForAReplacementDuringABriefOutage(t *testing.T) {
	for _, stopped := range []string{"joining", "leaving"} {
		t.Run(stopped, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
				c.AwaitPlacement()
				control := c.Leader(0)
				leaving := c.Running(control)[0]
				joining := c.StartNode()
				c.ExpectCode("", nodetest.Err(control.AddNode(t.Context(), joining.ID, "", "ann")))
				c.AwaitMembership(joining, "joining")
				c.Advance(time.Second) // the nodes connect
				down := map[string]*nodetest.Node{"joining": joining, "leaving": leaving}[stopped]
				down.Kill()
				c.ExpectCode("", nodetest.Err(control.RemoveNode(t.Context(), leaving.ID, "ann")))
				expectThreeVoters(c, control, 3*time.Second)
				down.Restart()
				expectThreeVoters(c, control, 30*time.Second)
				c.AwaitMembership(leaving, "removed")
				leaving.Stop()
			})
		})
	}
}

func TestRemovalProceedsWithoutALostReplacement(t *testing.T) {
	for _, state := range []string{"admitted", "joining"} {
		t.Run(state, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
				c.AwaitPlacement()
				control := c.Leader(0)
				leaving := c.Running(control)[0]
				c.ExpectCode("", nodetest.Err(control.AddNode(t.Context(), "n4", "", "ann")))
				if state == "joining" {
					joining := c.StartNode()
					c.AwaitMembership(joining, "joining")
					joining.Kill()
				}
				c.ExpectCode("", nodetest.Err(control.RemoveNode(t.Context(), leaving.ID, "ann")))
				c.Eventually("the removal from shard 1", func() error {
					if status, _ := control.Router().Store.ShardStatus(1); len(status.Voters) != 2 {
						return fmt.Errorf("it has %d voters, want 2", len(status.Voters))
					}
					return nil
				})
				c.AwaitMembership(leaving, "removed")
				leaving.Stop()
			})
		})
	}
}

// expectThreeVoters lets time pass, and fails if a replica on the node lists fewer than three voters meanwhile.
func expectThreeVoters(c *nodetest.Cluster, n *nodetest.Node, period time.Duration) {
	c.T().Helper()
	const interval = 100 * time.Millisecond
	for range period / interval {
		c.Advance(interval)
		for shard := range n.Router().Shards() {
			if status, _ := n.Router().Store.ShardStatus(shard); len(status.Voters) < 3 {
				c.T().Fatalf("shard %d has %d voters, want at least 3", shard, len(status.Voters))
			}
		}
	}
}
