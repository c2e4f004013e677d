package ledger

import (
	"fmt"
	"slices"
)

// A raft ID is never reused, because a replica that forgot its log or its vote must not vote again.
// The commands in this file let a new raft ID take over a node ID.

// NodeReplace permanently removes the member Old. In the same step, Node takes over its node ID, its
// state and its placements. The proposer must have checked that every shard has a quorum without Old.
type NodeReplace struct {
	Old  uint64
	Node Node
}

func (*NodeReplace) kind() kind { return kindNodeReplace }

// Append implements Command.
func (c *NodeReplace) Append(dst []byte) []byte {
	return c.Node.append(appendUint(appendHead(dst, kindNodeReplace), c.Old))
}

func (c *NodeReplace) read(r *reader) {
	c.Old = r.uint()
	c.Node.read(r)
}

func (c *Control) nodeReplace(x *NodeReplace) Outcome {
	n := &x.Node
	if detail := badNode(n); detail != "" {
		return invalid(detail)
	}
	if m, ok := c.Member(n.RaftID); ok && m.NodeID == n.NodeID {
		return Outcome{Replayed: true}
	}
	m, ok := c.Member(x.Old)
	switch {
	case c.isRemoved(n.RaftID):
		return Outcome{Code: NodeRemoved, Detail: fmt.Sprintf("raft ID %016x was removed from the cluster", n.RaftID)}
	case c.node(n.RaftID) != nil:
		return Outcome{Code: NodeIDTaken, Detail: c.takenBy(n)}
	case !ok || m.NodeID != n.NodeID:
		return Outcome{Code: NotFound, Detail: fmt.Sprintf("node ID %s does not belong to raft ID %016x", n.NodeID, x.Old)}
	case m.State == MemberRemoving:
		return Outcome{Code: NodeRemoved, Detail: fmt.Sprintf("node %s is being removed", m.NodeID)}
	}
	c.members.remove(m.key())
	c.removeNode(x.Old)
	m.RaftID, m.SinceMillis = n.RaftID, c.now
	c.members.put(&m)
	c.nodes.put(n)
	for i, p := range c.placements {
		if k := slices.Index(p.Voters, x.Old); k >= 0 {
			p.Voters = slices.Clone(p.Voters) // readers may hold the old slice
			p.Voters[k] = n.RaftID
			p.Epoch++
			c.placements[i] = p
			c.touch(rowPlacement, shardRow(p.Shard))
		}
	}
	c.replan()
	c.record(Record{Verb: VerbNodeReplace, Actor: n.NodeID, Detail: cut(fmt.Sprintf("raft ID %016x replaces %016x, peer %s", n.RaftID, x.Old, n.PeerAddr), maxDetailBytes)})
	return Outcome{}
}

// NodeReadmit is like [NodeAdmit], but also accepts the node ID of a removed node.
type NodeReadmit NodeAdmit

func (*NodeReadmit) kind() kind { return kindNodeReadmit }

// Append implements Command.
func (c *NodeReadmit) Append(dst []byte) []byte {
	return appendString(appendString(appendString(appendHead(dst, kindNodeReadmit), c.NodeID), c.PeerAddr), c.By)
}

func (c *NodeReadmit) read(r *reader) {
	c.NodeID, c.PeerAddr, c.By = r.string(), r.string(), r.string()
}

func (c *Control) nodeReadmit(x *NodeReadmit) Outcome {
	o := c.admit((*NodeAdmit)(x), true)
	if o.Code == OK {
		c.retired.remove(x.NodeID) // its raft ID stays removed
	}
	return o
}
