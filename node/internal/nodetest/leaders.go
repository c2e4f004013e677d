package nodetest

import (
	"errors"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger"
)

// TransferLeader makes a node the leader of a shard and waits until all running
// nodes know it. The balancer may move the leadership back later.
func (c *Cluster) TransferLeader(shard uint32, to *Node) {
	c.t.Helper()
	want := to.Router().ID.RaftID
	c.Eventually(fmt.Sprint(to.ID, " to lead shard ", shard), func() error {
		if from := c.Leader(shard); from != to {
			return errors.Join(fmt.Errorf("%s leads it", from.ID), from.Router().Store.TransferLeader(c.t.Context(), shard, want))
		}
		for _, n := range c.Running() {
			if leader, _ := n.Router().Leaders.Of(shard); leader != want {
				return fmt.Errorf("%s names leader %x", n.ID, leader)
			}
		}
		return nil
	})
}

// MoveLeaders transfers the leadership of each given shard to a follower.
func (c *Cluster) MoveLeaders(shards ...uint32) {
	c.t.Helper()
	for _, shard := range shards {
		c.TransferLeader(shard, c.Follower(shard))
	}
}

// Terms returns the sum of the first node's raft terms, which changes with any election.
func (c *Cluster) Terms() (sum uint64) {
	r := c.Nodes[0].Router()
	for shard := range r.Shards() {
		status, _ := r.Store.ShardStatus(shard)
		sum += status.Term
	}
	return sum
}

// ShardOf returns the shard of a task.
func (c *Cluster) ShardOf(taskID string) uint32 {
	c.t.Helper()
	id, err := ledger.ParseTaskID(taskID)
	c.check(err)
	return id.Shard()
}

// AwaitPlacement waits until every shard's replicas and leader match its placement.
func (c *Cluster) AwaitPlacement() {
	c.t.Helper()
	c.Eventually("the placement of all shards", func() error {
		r := c.Running()[0].Router()
		for shard := range r.Shards() {
			want, placed := r.Placement(shard)
			have, _ := c.Leader(shard).Router().Store.ShardStatus(shard)
			learners := slices.DeleteFunc(slices.Clone(want.Learners), func(id uint64) bool { return id != r.ID.RaftID && !r.Peers.Up(id) })
			if !placed || !have.Ready || have.Leader != want.Voters[0] || len(have.Learners) != len(learners) ||
				!slices.Equal(slices.Sorted(slices.Values(want.Voters)), slices.Sorted(slices.Values(have.Voters))) {
				return fmt.Errorf("shard %d has leader %x, voters %x and learners %x, want %v", shard, have.Leader, have.Voters, have.Learners, &want)
			}
		}
		return nil
	})
}

// RestartAll stops all nodes, starts them again and waits until they are ready.
func (c *Cluster) RestartAll() {
	c.t.Helper()
	for _, n := range c.Nodes {
		n.Stop()
	}
	for _, n := range c.Nodes {
		n.Restart()
	}
	c.AwaitReady()
}
