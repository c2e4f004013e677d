package members

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

// A node that lost its data directory has a new raft ID, and may take over its former node ID. Safety
// does not depend on the old process being dead: the ledger swaps the IDs in one step, the old raft ID
// is rejected from then on, and the new one starts as a learner. The checks in this file protect
// availability. They never give up a replica that works, or one that a shard needs for its quorum.

const (
	// replaceAfter is how long a member must be disconnected before it can be replaced.
	replaceAfter = 10 * time.Second
	// probeTimeout limits the wait for one node's view of the member.
	probeTimeout = time.Second
)

// Rejoin is like Join, but replaces the member that has the same node ID if that member is down. The
// caller must have verified that the node holds the cluster key.
func (n *Members) Rejoin(ctx context.Context, j api.JoinRequest) (api.JoinAnswer, error) {
	a, err := n.onNodes(ctx, nodesRequest{Verb: "join", Join: j, Reuse: true})
	return a.Joined, err
}

// Damaged identifies a member that gives up its damaged replicas.
type Damaged struct {
	RaftID  uint64 `json:"raft_id,string"`
	Running bool   `json:"running,omitempty"` // the member itself asks, over its peer connection
}

// Replace is like Join, but replaces a damaged member once every shard has a quorum without it.
func (n *Members) Replace(ctx context.Context, j api.JoinRequest, old Damaged) (api.JoinAnswer, error) {
	a, err := n.onNodes(ctx, nodesRequest{Verb: "join", Join: j, Damaged: old})
	return a.Joined, err
}

// joinCommand returns the command that makes x a member. If reuse is true, it may be a replacement.
func (n *Members) joinCommand(ctx context.Context, x ledger.Node, reuse bool, damaged Damaged) (ledger.Command, error) {
	var old uint64
	for _, m := range n.Members() {
		if m.NodeID == x.NodeID && m.RaftID != x.RaftID {
			old = m.RaftID
		}
	}
	if old == 0 || !reuse && old != damaged.RaftID {
		return (*control.NodeJoin)(&x), nil
	}
	if err := n.RequireFormat(ctx, ledger.Format3, "replacing a node under its ID"); err != nil {
		return nil, err
	}
	if old != damaged.RaftID || !damaged.Running { // the request may come from a copy of the member's directory
		if err := n.checkDown(ctx, old, x.NodeID); err != nil {
			return nil, err
		}
	} else if old == n.ID.RaftID {
		return nil, problem.ReplacementWaits.Errorf("the previous node %s still leads", x.NodeID)
	}
	if err := n.checkQuorumsWithout(ctx, old, x.NodeID); err != nil {
		return nil, err
	}
	n.Cfg.Logger.Warn("a node returned without its data; replacing its old raft ID", "layer", "L5", "peer", x.NodeID)
	return &control.NodeReplace{Old: old, Node: x}, nil
}

// isDown reports whether this node has been disconnected from a member for replaceAfter. A member that it has not
// dialed yet is not down.
func (n *Members) isDown(id uint64) bool {
	for _, p := range n.Peers.Peers() {
		if p.RaftID == id {
			return !p.Up && time.Since(p.Since) >= n.PeerTimeout(replaceAfter)
		}
	}
	return false
}

// checkDown returns nil if this node has been disconnected from a member for replaceAfter, and no other
// reachable node is connected to it. The error is permanent if the member responds.
func (n *Members) checkDown(ctx context.Context, old uint64, nodeID string) error {
	ask := func(id uint64) (nodesResponse, error) {
		ctx, cancel := n.WithPeerTimeout(ctx, probeTimeout)
		defer cancel()
		return onNode(ctx, n, id, route.MethodNodes, nodesRequest{Verb: "local", NodeID: nodeID}, n.nodesHere)
	}
	if _, err := ask(old); err == nil {
		return problem.NodeIsAlive(nodeID)
	}
	if !n.isDown(old) {
		return problem.ReplacementWaits.Errorf("the previous node %s has not been down for %v yet", nodeID, n.PeerTimeout(replaceAfter))
	}
	for _, x := range n.Others() {
		if !n.Peers.Up(x.RaftID) {
			continue
		}
		a, err := ask(x.RaftID)
		if err != nil || slices.ContainsFunc(a.Nodes, func(c api.ClusterNode) bool { return c.Reachable }) {
			return problem.ReplacementWaits.Errorf("%s may still be connected to the previous node %s", x.NodeID, nodeID)
		}
	}
	return nil
}

// checkQuorumsWithout returns nil if a majority of every shard's voters is up, not counting one member.
func (n *Members) checkQuorumsWithout(ctx context.Context, old uint64, nodeID string) error {
	for shard := range n.Shards() {
		probe, cancel := n.WithPeerTimeout(ctx, probeTimeout) // short, so that the caller still receives the reason
		v, err := route.QueryLeader(probe, n.Router, shard, route.MethodShard, shard, n.shardHere)
		cancel()
		up := 0
		for _, id := range v.Voters {
			if id != old && !n.IsRemoved(id) && (id == v.Leader || slices.Contains(v.Active, id)) {
				up++
			}
		}
		if err != nil || up <= len(v.Voters)/2 {
			return problem.ReplacementWaits.Errorf("shard %d has no quorum without the previous node %s", shard, nodeID).WithHint("%s", n.NoLeader(shard).Hint)
		}
	}
	return nil
}

// HoldsReplicas reports whether this node has joined fully and votes in every shard that is placed on it.
func (n *Members) HoldsReplicas() bool {
	var m control.Member
	var placements []control.Placement
	n.Control.View(func(c *control.Control) {
		m, _ = c.Member(n.ID.RaftID)
		placements = c.Placements()
	})
	for _, p := range placements {
		if st, _ := n.Store.ShardStatus(p.Shard); slices.Contains(p.Voters, n.ID.RaftID) && !slices.Contains(st.Voters, n.ID.RaftID) {
			return false
		}
	}
	return m.RaftID != 0 && m.State != control.MemberJoining && m.State != control.MemberAway
}
