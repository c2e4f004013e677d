package members

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/raftstore"
)

// Peers reject a removed node at once. A lease that was on its way through that node would reach no agent, and its
// effect would become unknown. A reachable node therefore leaves in this order:
//
//  1. Its task replicas move, while it serves clients as usual.
//  2. It drains its clients, and limits the duration of that itself.
//  3. It loses its control replica, without which it cannot serve.
//  4. The removal commits.
//
// A node that is down, does not respond or runs an older release skips the drain. One that is down also loses its control
// replica at once. If it returns and wins an election, it does not know the new placement, and must be asked to step down.

// leaveTimeout is how long requests to drain may fail before the removal continues.
const leaveTimeout = 3 * time.Second

// IsLeaving reports whether the local replica lists a node as removed or being removed.
func (n *Members) IsLeaving(id uint64) (leaving bool) {
	n.Control.View(func(c *control.Control) {
		m, ok := c.Member(id)
		leaving = ok && m.State == control.MemberRemoving
	})
	return leaving || n.IsRemoved(id)
}

// removeReplica removes a replica from its shard, unless its node still needs it to serve clients.
func (n *Members) removeReplica(shard uint32, id uint64) {
	serves := shard == spec.ControlShard && n.IsLeaving(id) && n.Peers.Up(id)
	if serves && (n.hasTaskReplica(id) || !n.clientsDrained(id)) {
		return
	}
	n.changeMember(shard, raftstore.Remove, id)
}

// hasTaskReplica reports whether the leader of a task shard lists a node as a voter.
func (n *Members) hasTaskReplica(id uint64) bool {
	for shard := uint32(1); shard < n.Shards(); shard++ {
		if v, err := n.ViewShard(shard); err == nil && slices.Contains(v.Voters, id) {
			return true
		}
	}
	return false
}

// clientsDrained asks a node to drain its clients, and reports whether its removal may continue.
func (n *Members) clientsDrained(id uint64) bool {
	if !n.Peers.Up(id) {
		return true
	}
	ctx, cancel := n.WithPeerTimeout(n.Ctx, stepTimeout)
	defer cancel()
	drained, err := route.CallPeer[struct{}, bool](ctx, n.Router, id, route.MethodLeave, struct{}{})
	if err == nil {
		delete(n.admin.leaveFailedAt, id)
		return drained
	}
	if n.admin.leaveFailedAt[id].IsZero() {
		n.admin.leaveFailedAt[id] = n.Cfg.Now()
	}
	if n.Cfg.Now().Sub(n.admin.leaveFailedAt[id]) < n.PeerTimeout(leaveTimeout) {
		return false
	}
	n.Cfg.Logger.Warn("removing a node that has not drained its clients", "layer", "L5", "node", n.NodeName(id), "error", err)
	return true
}

func (n *Members) leaveHere(context.Context, struct{}) (drained bool, _ error) {
	if !n.IsLeaving(n.ID.RaftID) {
		return false, problem.NotThereYet.Errorf("this node does not know of its removal")
	}
	return n.DrainClients(), nil
}

type stepDownRequest struct {
	Shard uint32   `json:"shard"`
	To    []uint64 `json:"to"` // the voters of the placement
}

// askToStepDown asks a shard's leader to transfer its leadership, unless its own balanceLoop can read the placement.
func (n *Members) askToStepDown(shard uint32, leader uint64, to []uint64) {
	status, _ := n.Store.ShardStatus(spec.ControlShard)
	if slices.Contains(status.Voters, leader) || slices.Contains(status.Learners, leader) {
		return
	}
	ctx, cancel := n.WithPeerTimeout(n.Ctx, stepTimeout)
	defer cancel()
	if _, err := onNode(ctx, n, leader, route.MethodStepDown, stepDownRequest{shard, to}, n.stepDownHere); err != nil {
		n.Cfg.Logger.Debug("cannot ask a leader to step down", "layer", "L5", "shard", shard, "node", n.NodeName(leader), "error", err)
	}
}

func (n *Members) stepDownHere(_ context.Context, q stepDownRequest) (struct{}, error) {
	if status, ok := n.Store.ShardStatus(q.Shard); ok && status.Leader == n.ID.RaftID {
		n.transferLead(&status, q.To)
	}
	return struct{}{}, nil
}
