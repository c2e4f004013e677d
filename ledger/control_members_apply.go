package ledger

import (
	"fmt"
	"slices"
)

// Every command that changes which members may hold replicas calls replan, so the placement always
// matches the membership. The node's members package then moves the replicas one step at a time.

func (c *Control) placementInit(x *PlacementInit) Outcome {
	switch {
	case len(c.members.rows) > 0:
		return Outcome{Replayed: true}
	case c.cluster.Name == "" || len(x.Members) == 0 || len(x.Members) > maxMembers:
		return invalidf("placement requires an initialized cluster and 1 to %d members", maxMembers)
	}
	for _, id := range x.Members {
		if c.node(id) == nil {
			return invalidf("there is no node with raft ID %016x", id)
		}
	}
	ids := slices.Clone(x.Members)
	slices.Sort(ids)
	ids = slices.Compact(ids)
	for _, id := range ids {
		c.members.put(&Member{RaftID: id, NodeID: c.node(id).NodeID, State: MemberActive, SinceMillis: c.now})
	}
	c.placements = make([]Placement, c.cluster.Shards)
	for shard := range c.placements {
		c.placements[shard] = Placement{Shard: uint32(shard), Voters: slices.Clone(ids)}
	}
	c.replan()
	c.record(Record{Verb: VerbPlacementInit, Detail: fmt.Sprintf("%d members, %d shards, replication factor %d", len(ids), c.cluster.Shards, c.factor())})
	return Outcome{}
}

// rejectAndRecord rejects a membership command and records the rejection. The detail is hashed into
// the audit chain, so its wording may change only with a new format.
func (c *Control) rejectAndRecord(verb, who, by string, code Code, format string, args ...any) Outcome {
	detail := fmt.Sprintf(format, args...)
	actor := by
	if actor == "" {
		actor = who
	}
	c.record(Record{Verb: VerbRefused, Actor: actor, Code: code, Detail: cut(verb+" of "+who+": "+detail, maxDetailBytes)})
	return Outcome{Code: code, Detail: detail}
}

func (c *Control) nodeAdmit(x *NodeAdmit) Outcome { return c.admit(x, false) }

// admit admits a node ID. If reuse is true, the ID may be that of a removed node.
func (c *Control) admit(x *NodeAdmit, reuse bool) Outcome {
	if x.NodeID == "" || max(len(x.NodeID), len(x.PeerAddr), len(x.By)) > maxNameBytes {
		return invalidf("a node ID is required, and names and addresses must not exceed %d bytes", maxNameBytes)
	}
	refuse := func(code Code, format string, args ...any) Outcome {
		return c.rejectAndRecord(VerbNodeAdmit, x.NodeID, x.By, code, format, args...)
	}
	if len(c.members.rows) == 0 {
		return invalid("the cluster is still forming; retry shortly")
	}
	if c.retired.get(x.NodeID) != nil && !reuse {
		return refuse(NodeRemoved, "node %s was removed from the cluster and never returns: give the new node another ID", x.NodeID)
	}
	if n := c.nodeNamed(x.NodeID); n != nil {
		return refuse(Exists, "node %s is in the cluster already, with raft ID %016x", x.NodeID, n.RaftID)
	}
	invite, known := c.invites.value(x.NodeID)
	switch {
	case known && invite.PeerAddr == x.PeerAddr:
		return Outcome{Replayed: true}
	case known:
		return refuse(Exists, "node %s is admitted already, at peer address %q", x.NodeID, invite.PeerAddr)
	case c.invites.full():
		return refuse(MembersBusy, "%d admitted nodes have not come yet: take some back first", maxInvites)
	}
	c.invites.put(&Invite{NodeID: x.NodeID, PeerAddr: x.PeerAddr, By: x.By, SinceMillis: c.now})
	c.record(Record{Verb: VerbNodeAdmit, Actor: x.By, Detail: cut(fmt.Sprintf("node %s, peer %s", x.NodeID, x.PeerAddr), maxDetailBytes)})
	return Outcome{}
}

func (c *Control) nodeUninvite(x *NodeUninvite) Outcome {
	_, ok := c.invites.value(x.NodeID)
	switch {
	case max(len(x.NodeID), len(x.By)) > maxNameBytes:
		return invalidf("the node ID or the caller name exceeds %d bytes", maxNameBytes)
	case !ok:
		return Outcome{Code: NotFound, Detail: fmt.Sprintf("node %s is not admitted", cut(x.NodeID, maxDetailBytes))}
	}
	c.invites.remove(x.NodeID)
	c.record(Record{Verb: VerbNodeUninvite, Actor: x.By, Detail: cut("node "+x.NodeID, maxDetailBytes)})
	return Outcome{}
}

func (c *Control) nodeJoin(x *NodeJoin) Outcome {
	n := (*Node)(x)
	if detail := badNode(n); detail != "" {
		return invalid(detail)
	}
	if m, ok := c.Member(n.RaftID); ok && m.NodeID == n.NodeID {
		if old := c.node(n.RaftID); old != nil && *old == *n {
			return Outcome{Replayed: true}
		}
		c.nodes.put(n)
		return Outcome{}
	}
	refuse := func(code Code, format string, args ...any) Outcome { // not recorded, because the node keeps retrying
		return Outcome{Code: code, Detail: fmt.Sprintf(format, args...)}
	}
	if c.retired.get(n.NodeID) != nil || c.isRemoved(n.RaftID) {
		return refuse(NodeRemoved, "this node was removed from the cluster and cannot rejoin; start a new node with another ID and an empty data directory")
	}
	if code := c.checkNodeID(n); code != OK {
		return refuse(code, "%s", c.takenBy(n))
	}
	invite, ok := c.invites.value(n.NodeID)
	switch {
	case !ok:
		return refuse(NotAdmitted, "node %s is not admitted: run `quorate node add --node-id %s` on the cluster", n.NodeID, n.NodeID)
	case invite.PeerAddr != "" && invite.PeerAddr != n.PeerAddr:
		return refuse(NotAdmitted, "node %s is admitted at peer address %s, not %s", n.NodeID, invite.PeerAddr, n.PeerAddr)
	}
	c.invites.remove(n.NodeID)
	c.nodes.put(n)
	c.members.put(&Member{RaftID: n.RaftID, NodeID: n.NodeID, State: MemberJoining, SinceMillis: c.now})
	c.replan()
	c.record(Record{Verb: VerbNodeJoin, Actor: n.NodeID, Detail: cut(fmt.Sprintf("raft ID %016x, peer %s", n.RaftID, n.PeerAddr), maxDetailBytes)})
	return Outcome{}
}

func (c *Control) nodeState(x *NodeState) Outcome {
	last := MemberRemoving
	if c.journal.rules >= Format2 {
		last = MemberMaintenance
	}
	if x.State < MemberActive || x.State > last || len(x.By) > maxNameBytes {
		return invalidf("the member state is unknown, or the caller name exceeds %d bytes", maxNameBytes)
	}
	if c.isRemoved(x.RaftID) {
		return Outcome{Code: NodeRemoved, Detail: fmt.Sprintf("raft ID %016x was removed from the cluster", x.RaftID)}
	}
	m, ok := c.Member(x.RaftID)
	if !ok {
		return Outcome{Code: NotFound, Detail: fmt.Sprintf("there is no member with raft ID %016x", x.RaftID)}
	}
	if m.State == x.State {
		return Outcome{Replayed: true}
	}
	if code, detail := c.checkMemberTransition(&m, x.State); code != OK {
		return c.rejectAndRecord(VerbNodeState+" "+x.State.String(), m.NodeID, x.By, code, "%s", detail)
	}
	from := m.State
	m.State, m.SinceMillis = x.State, c.now
	c.members.put(&m)
	c.replan()
	c.record(Record{Verb: VerbNodeState, Actor: x.By, Detail: fmt.Sprintf("node %s: %s to %s", m.NodeID, from, m.State)})
	return Outcome{}
}

// checkMemberTransition returns the reason why a member cannot move to a state, or OK. The reason
// is recorded; see rejectAndRecord.
func (c *Control) checkMemberTransition(m *Member, to MemberState) (Code, string) {
	others := c.active(m.RaftID)
	switch {
	case to == MemberActive: // also cancels a drain or an unfinished removal
		return OK, ""
	case to >= MemberAway && m.State != MemberActive:
		return BadState, fmt.Sprintf("node %s is %s, not a member that has replicas", m.NodeID, m.State)
	case to == MemberMaintenance:
		return OK, ""
	case to == MemberAway && others < c.factor():
		return LastMembers, fmt.Sprintf("without node %s there are %d nodes for %d replicas", m.NodeID, others, c.factor())
	case to == MemberAway:
		return OK, ""
	case m.State == MemberJoining && to == MemberDraining:
		return BadState, fmt.Sprintf("node %s has just joined and holds nothing: remove it instead", m.NodeID)
	case m.State == MemberJoining:
		return OK, ""
	case c.blockingMember(m.RaftID, to) != 0:
		other, _ := c.Member(c.blockingMember(m.RaftID, to))
		return MembersBusy, fmt.Sprintf("node %s is %s: let it come to its end, or take that back, first", other.NodeID, other.State)
	case to == MemberDraining && others < c.factor():
		return LastMembers, fmt.Sprintf("without node %s there are %d nodes for %d replicas: add another first", m.NodeID, others, c.factor())
	case others < minMembers:
		return LastMembers, fmt.Sprintf("without node %s there are %d nodes: fewer than %d lose every majority with the next failure; add another first", m.NodeID, others, minMembers)
	}
	return OK, ""
}

func (c *Control) nodeRetire(x *NodeRetire) Outcome {
	if c.isRemoved(x.RaftID) {
		return Outcome{Replayed: true}
	}
	m, ok := c.Member(x.RaftID)
	switch {
	case !ok:
		return Outcome{Code: NotFound, Detail: fmt.Sprintf("there is no member with raft ID %016x", x.RaftID)}
	case m.State != MemberRemoving:
		return Outcome{Code: BadState, Detail: fmt.Sprintf("node %s is %s, not being removed", m.NodeID, m.State)}
	}
	c.members.remove(m.key())
	c.removeNode(x.RaftID)
	if c.retired.get(m.NodeID) == nil {
		c.retired.put(&RemovedNode{NodeID: m.NodeID, RaftID: x.RaftID})
	}
	c.replan()
	c.record(Record{Verb: VerbNodeRetire, Detail: fmt.Sprintf("node %s, raft ID %016x", m.NodeID, x.RaftID)})
	return Outcome{}
}
