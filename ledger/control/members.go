package control

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/internal/enum"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// ReplicationFactor is the default number of voters per shard; see [Control.Replication].
const ReplicationFactor = 3

// controlFactor is the number of voters in the control shard, given enough nodes. With five, it
// survives two simultaneous node failures and can reassign the lost replicas.
const controlFactor = 5

// minMembers is the number of members that must remain after a removal, so that each shard keeps
// two voters.
const minMembers = 2

// maxInvites bounds the admitted nodes that have not joined yet.
const maxInvites = 64

// MemberState is a node's membership state. The values are part of the encoding.
type MemberState uint8

// The member states. A removed node has none; it is listed in [Control.Retired].
const (
	MemberJoining     MemberState = iota + 1 // a learner of the control shard
	MemberActive                             // eligible for replicas
	MemberDraining                           // its replicas are moving to other nodes
	MemberRemoving                           // like draining, followed by permanent removal
	MemberAway                               // temporarily down; other nodes hold its replicas until it returns
	MemberMaintenance                        // keeps its replicas even while down
)

var memberStateNames = []string{"", "joining", "member", "draining", "removing", "away", "maintenance"}

func (s MemberState) String() string { return enum.Name(memberStateNames, uint8(s)) }

// Member is a node's membership record.
type Member struct {
	RaftID      uint64
	NodeID      string
	State       MemberState
	SinceMillis int64  // time of the last state change
	Zone        string // empty: none
}

// holdsReplicas reports whether the member may hold replicas.
func (m *Member) holdsReplicas() bool { return m.State == MemberActive || m.State == MemberMaintenance }

// Invite is an admitted node that has not joined yet.
type Invite struct {
	NodeID, PeerAddr, By string
	SinceMillis          int64
}

// Placement lists the nodes that should hold a shard's replicas. The first voter is the preferred
// leader. Epoch increases with each change.
type Placement struct {
	Shard            uint32
	Epoch            uint64
	Voters, Learners []uint64
}

// membership is the part of Control that tracks members and shard placement.
type membership struct {
	members    controlTable[Member, *Member]
	invites    controlTable[Invite, *Invite]
	placements []Placement // indexed by shard; empty before PlacementInit
	retired    controlTable[RemovedNode, *RemovedNode]
	settings   controlTable[clusterSettings, *clusterSettings]
}

// RemovedNode holds the IDs of a permanently removed node.
type RemovedNode struct {
	NodeID string
	RaftID uint64
}

// Members returns the cluster's members, sorted by raft ID. There are none before [PlacementInit].
func (c *Control) Members() []Member { return c.members.values() }

// Member returns the member with the given raft ID.
func (c *Control) Member(raftID uint64) (Member, bool) { return c.members.value(raftName(raftID)) }

// Invites returns the admitted nodes that have not joined yet, sorted by node ID.
func (c *Control) Invites() []Invite { return c.invites.values() }

// Retired returns the removed nodes, sorted by node ID.
func (c *Control) Retired() []RemovedNode { return c.retired.values() }

// IsRemoved reports whether a raft ID was permanently removed.
func (c *Control) IsRemoved(raftID uint64) bool { return c.isRemoved(raftID) }

// Placements returns the placement of each shard, indexed by shard. Callers must not modify the
// slices in them.
func (c *Control) Placements() []Placement { return slices.Clone(c.placements) }

// active counts the members that may hold replicas, excluding raft ID without.
func (c *Control) active(without uint64) (n int) {
	for _, m := range c.members.rows {
		if m.holdsReplicas() && m.RaftID != without {
			n++
		}
	}
	return n
}

// blockingMember returns a draining or removing member that blocks the given state change, or 0 if there
// is none. Removals may run concurrently. Otherwise two failed nodes that were assigned each
// other's replicas would deadlock.
func (c *Control) blockingMember(of uint64, to MemberState) uint64 {
	for _, m := range c.members.rows {
		if m.RaftID != of && (m.State == MemberDraining || m.State == MemberRemoving && to != MemberRemoving) {
			return m.RaftID
		}
	}
	return 0
}

// Membership rows; see checkpoint.go for the other control rows:
//
//	'm' raft ID u64 BE  a member: raft ID, node ID, state u8, since, zone (if any)
//	'i' node ID         an admitted node: node ID, peer address, by, since
//	'p' shard u32 BE    a placement: epoch, voters, learners
//	'y' node ID         a removed node: node ID, raft ID
//	'M'                 cluster settings: replication factor u8, first token decided
const (
	rowMember    = 'm'
	rowInvite    = 'i'
	rowPlacement = 'p'
	rowRetired   = 'y'
	rowSettings  = 'M'
)

func shardRow(shard uint32) string {
	var b [4]byte
	binary.BigEndian.PutUint32(b[:], shard)
	return string(b[:])
}

func (m *Member) key() string { return raftName(m.RaftID) }

func (m *Member) append(dst []byte) []byte {
	dst = wire.AppendString(wire.AppendUint(dst, m.RaftID), m.NodeID)
	dst = wire.AppendInt(append(dst, uint8(m.State)), m.SinceMillis)
	if m.Zone != "" {
		dst = wire.AppendString(dst, m.Zone)
	}
	return dst
}

func (m *Member) read(r *wire.Reader) {
	*m = Member{RaftID: r.Uint(), NodeID: r.Str(), State: MemberState(r.U8()), SinceMillis: r.Int()}
	if len(r.Rest()) > 0 {
		m.Zone = r.Str()
	}
	if m.State < MemberJoining || m.State > MemberMaintenance {
		r.Fail("unknown member state")
	}
}

func (v *Invite) key() string { return v.NodeID }

func (v *Invite) append(dst []byte) []byte {
	return wire.AppendInt(wire.AppendString(wire.AppendString(wire.AppendString(dst, v.NodeID), v.PeerAddr), v.By), v.SinceMillis)
}

func (v *Invite) read(r *wire.Reader) {
	v.NodeID, v.PeerAddr, v.By, v.SinceMillis = r.Str(), r.Str(), r.Str(), r.Int()
}

func (v *RemovedNode) key() string { return v.NodeID }
func (v *RemovedNode) append(dst []byte) []byte {
	return wire.AppendUint(wire.AppendString(dst, v.NodeID), v.RaftID)
}
func (v *RemovedNode) read(r *wire.Reader) { v.NodeID, v.RaftID = r.Str(), r.Uint() }
func (v *RemovedNode) hash(h uint64) uint64 {
	return wire.Mix(wire.HashBytes(h, []byte(v.NodeID)), v.RaftID)
}

func (p *Placement) append(dst []byte) []byte {
	return appendRaftIDs(appendRaftIDs(wire.AppendUint(dst, p.Epoch), p.Voters), p.Learners)
}

func (c *Control) placementRow(key string, dst []byte) []byte {
	if shard := binary.BigEndian.Uint32([]byte(key)); int(shard) < len(c.placements) {
		return c.placements[shard].append(dst)
	}
	return nil
}

// restorePlacement relies on rows arriving in shard order.
func (c *Control) restorePlacement(_ string, r *wire.Reader) string {
	p := Placement{Shard: uint32(len(c.placements)), Epoch: r.Uint(), Voters: readRaftIDs(r), Learners: readRaftIDs(r)}
	c.placements = append(c.placements, p)
	return shardRow(p.Shard)
}

func (c *Control) placementDigest(h uint64) uint64 {
	for i := range c.placements {
		h = wire.HashBytes(h, c.placements[i].append(nil))
	}
	return h
}

// clearMembers deletes the old cluster's members after a restore. Removed nodes stay removed.
func (c *Control) clearMembers() {
	removeRows(&c.members, func(*Member) bool { return true })
	removeRows(&c.invites, func(*Invite) bool { return true })
	for i := range c.placements {
		c.touch(rowPlacement, shardRow(uint32(i)))
	}
	c.placements = nil
}

func (p *Placement) String() string {
	return fmt.Sprintf("epoch %d, voters %x, learners %x", p.Epoch, p.Voters, p.Learners)
}

// PlacementInit makes the bootstrap nodes the first members and computes the initial shard
// placement. It precedes all other placement commands.
type PlacementInit struct{ Members []uint64 }

func appendRaftIDs(dst []byte, ids []uint64) []byte {
	dst = wire.AppendUint(dst, uint64(len(ids)))
	for _, id := range ids {
		dst = wire.AppendUint(dst, id)
	}
	return dst
}

func readRaftIDs(r *wire.Reader) []uint64 {
	n := r.Count(1)
	if n == 0 {
		return nil
	}
	ids := make([]uint64, n)
	for i := range ids {
		ids[i] = r.Uint()
	}
	return ids
}

// NodeAdmit allows a new node with the given node ID to join.
type NodeAdmit struct {
	NodeID   string
	PeerAddr string // required peer address; empty: any
	By       string
}

// NodeUninvite cancels an unused NodeAdmit.
type NodeUninvite struct{ NodeID, By string }

// NodeJoin makes an admitted node a member and binds its raft ID to its node ID. The node becomes a
// learner of the control shard.
type NodeJoin shard.Node

// NodeState changes a member's state. [Control] validates the transition.
type NodeState struct {
	RaftID uint64
	State  MemberState
	By     string
}

// NodeRetire completes a removal once the node holds no replicas. Its raft ID can never be reused,
// and its node ID only after a [NodeReadmit].
type NodeRetire struct{ RaftID uint64 }

// Every command that changes which members may hold replicas calls replan, so the placement always
// matches the membership. The node's members package then moves the replicas one step at a time.

func (c *Control) placementInit(x *PlacementInit) shard.Outcome {
	switch {
	case len(c.members.rows) > 0:
		return shard.Outcome{Replayed: true}
	case c.cluster.Name == "" || len(x.Members) == 0 || len(x.Members) > wire.MaxMembers:
		return invalidf("placement requires an initialized cluster and 1 to %d members", wire.MaxMembers)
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
	c.record(shard.Record{Verb: shard.VerbPlacementInit, Detail: fmt.Sprintf("%d members, %d shards, replication factor %d", len(ids), c.cluster.Shards, c.factor())})
	return shard.Outcome{}
}

// rejectAndRecord rejects a membership command and records the rejection. The detail is hashed into
// the audit chain, so its wording may change only with a new format.
func (c *Control) rejectAndRecord(verb, who, by string, code shard.Code, format string, args ...any) shard.Outcome {
	detail := fmt.Sprintf(format, args...)
	actor := by
	if actor == "" {
		actor = who
	}
	c.record(shard.Record{Verb: shard.VerbRefused, Actor: actor, Code: code, Detail: wire.Cut(verb+" of "+who+": "+detail, wire.MaxDetailBytes)})
	return shard.Outcome{Code: code, Detail: detail}
}

func (c *Control) nodeAdmit(x *NodeAdmit) shard.Outcome { return c.admit(x, false) }

// admit admits a node ID. If reuse is true, the ID may be that of a removed node.
func (c *Control) admit(x *NodeAdmit, reuse bool) shard.Outcome {
	if x.NodeID == "" || max(len(x.NodeID), len(x.PeerAddr), len(x.By)) > wire.MaxNameBytes {
		return invalidf("a node ID is required, and names and addresses must not exceed %d bytes", wire.MaxNameBytes)
	}
	refuse := func(code shard.Code, format string, args ...any) shard.Outcome {
		return c.rejectAndRecord(shard.VerbNodeAdmit, x.NodeID, x.By, code, format, args...)
	}
	if len(c.members.rows) == 0 {
		return invalid("the cluster is still forming; retry shortly")
	}
	if c.retired.get(x.NodeID) != nil && !reuse {
		return refuse(shard.NodeRemoved, "node %s was removed from the cluster and never returns: give the new node another ID", x.NodeID)
	}
	if n := c.nodeNamed(x.NodeID); n != nil {
		return refuse(shard.Exists, "node %s is in the cluster already, with raft ID %016x", x.NodeID, n.RaftID)
	}
	invite, known := c.invites.value(x.NodeID)
	switch {
	case known && invite.PeerAddr == x.PeerAddr:
		return shard.Outcome{Replayed: true}
	case known:
		return refuse(shard.Exists, "node %s is admitted already, at peer address %q", x.NodeID, invite.PeerAddr)
	case c.invites.full():
		return refuse(shard.MembersBusy, "%d admitted nodes have not come yet: take some back first", maxInvites)
	}
	c.invites.put(&Invite{NodeID: x.NodeID, PeerAddr: x.PeerAddr, By: x.By, SinceMillis: c.now})
	c.record(shard.Record{Verb: shard.VerbNodeAdmit, Actor: x.By, Detail: wire.Cut(fmt.Sprintf("node %s, peer %s", x.NodeID, x.PeerAddr), wire.MaxDetailBytes)})
	return shard.Outcome{}
}

func (c *Control) nodeUninvite(x *NodeUninvite) shard.Outcome {
	_, ok := c.invites.value(x.NodeID)
	switch {
	case max(len(x.NodeID), len(x.By)) > wire.MaxNameBytes:
		return invalidf("the node ID or the caller name exceeds %d bytes", wire.MaxNameBytes)
	case !ok:
		return shard.Outcome{Code: shard.NotFound, Detail: fmt.Sprintf("node %s is not admitted", wire.Cut(x.NodeID, wire.MaxDetailBytes))}
	}
	c.invites.remove(x.NodeID)
	c.record(shard.Record{Verb: shard.VerbNodeUninvite, Actor: x.By, Detail: wire.Cut("node "+x.NodeID, wire.MaxDetailBytes)})
	return shard.Outcome{}
}

func (c *Control) nodeJoin(x *NodeJoin) shard.Outcome {
	n := (*shard.Node)(x)
	if detail := shard.NodeProblem(n); detail != "" {
		return invalid(detail)
	}
	if m, ok := c.Member(n.RaftID); ok && m.NodeID == n.NodeID {
		if old := c.node(n.RaftID); old != nil && *old == *n {
			return shard.Outcome{Replayed: true}
		}
		c.nodes.put((*nodeRow)(n))
		return shard.Outcome{}
	}
	refuse := func(code shard.Code, format string, args ...any) shard.Outcome { // not recorded, because the node keeps retrying
		return shard.Outcome{Code: code, Detail: fmt.Sprintf(format, args...)}
	}
	if c.retired.get(n.NodeID) != nil || c.isRemoved(n.RaftID) {
		return refuse(shard.NodeRemoved, "this node was removed from the cluster and cannot rejoin; start a new node with another ID and an empty data directory")
	}
	if code := c.checkNodeID(n); code != shard.OK {
		return refuse(code, "%s", c.takenBy(n))
	}
	invite, ok := c.invites.value(n.NodeID)
	switch {
	case !ok:
		return refuse(shard.NotAdmitted, "node %s is not admitted: run `quorate node add --node-id %s` on the cluster", n.NodeID, n.NodeID)
	case invite.PeerAddr != "" && invite.PeerAddr != n.PeerAddr:
		return refuse(shard.NotAdmitted, "node %s is admitted at peer address %s, not %s", n.NodeID, invite.PeerAddr, n.PeerAddr)
	}
	c.invites.remove(n.NodeID)
	c.nodes.put((*nodeRow)(n))
	c.members.put(&Member{RaftID: n.RaftID, NodeID: n.NodeID, State: MemberJoining, SinceMillis: c.now})
	c.replan()
	c.record(shard.Record{Verb: shard.VerbNodeJoin, Actor: n.NodeID, Detail: wire.Cut(fmt.Sprintf("raft ID %016x, peer %s", n.RaftID, n.PeerAddr), wire.MaxDetailBytes)})
	return shard.Outcome{}
}

func (c *Control) nodeState(x *NodeState) shard.Outcome {
	last := MemberRemoving
	if c.journal.Rules >= shard.Format2 {
		last = MemberMaintenance
	}
	if x.State < MemberActive || x.State > last || len(x.By) > wire.MaxNameBytes {
		return invalidf("the member state is unknown, or the caller name exceeds %d bytes", wire.MaxNameBytes)
	}
	if c.isRemoved(x.RaftID) {
		return shard.Outcome{Code: shard.NodeRemoved, Detail: fmt.Sprintf("raft ID %016x was removed from the cluster", x.RaftID)}
	}
	m, ok := c.Member(x.RaftID)
	if !ok {
		return shard.Outcome{Code: shard.NotFound, Detail: fmt.Sprintf("there is no member with raft ID %016x", x.RaftID)}
	}
	if m.State == x.State {
		return shard.Outcome{Replayed: true}
	}
	if code, detail := c.checkMemberTransition(&m, x.State); code != shard.OK {
		return c.rejectAndRecord(shard.VerbNodeState+" "+x.State.String(), m.NodeID, x.By, code, "%s", detail)
	}
	from := m.State
	m.State, m.SinceMillis = x.State, c.now
	c.members.put(&m)
	c.replan()
	c.record(shard.Record{Verb: shard.VerbNodeState, Actor: x.By, Detail: fmt.Sprintf("node %s: %s to %s", m.NodeID, from, m.State)})
	return shard.Outcome{}
}

// checkMemberTransition returns the reason why a member cannot move to a state, or OK. The reason
// is recorded; see rejectAndRecord.
func (c *Control) checkMemberTransition(m *Member, to MemberState) (shard.Code, string) {
	others := c.active(m.RaftID)
	switch {
	case to == MemberActive: // also cancels a drain or an unfinished removal
		return shard.OK, ""
	case to >= MemberAway && m.State != MemberActive:
		return shard.BadState, fmt.Sprintf("node %s is %s, not a member that has replicas", m.NodeID, m.State)
	case to == MemberMaintenance:
		return shard.OK, ""
	case to == MemberAway && others < c.factor():
		return shard.LastMembers, fmt.Sprintf("without node %s there are %d nodes for %d replicas", m.NodeID, others, c.factor())
	case to == MemberAway:
		return shard.OK, ""
	case m.State == MemberJoining && to == MemberDraining:
		return shard.BadState, fmt.Sprintf("node %s has just joined and holds nothing: remove it instead", m.NodeID)
	case m.State == MemberJoining:
		return shard.OK, ""
	case c.blockingMember(m.RaftID, to) != 0:
		other, _ := c.Member(c.blockingMember(m.RaftID, to))
		return shard.MembersBusy, fmt.Sprintf("node %s is %s: let it come to its end, or take that back, first", other.NodeID, other.State)
	case to == MemberDraining && others < c.factor():
		return shard.LastMembers, fmt.Sprintf("without node %s there are %d nodes for %d replicas: add another first", m.NodeID, others, c.factor())
	case others < minMembers:
		return shard.LastMembers, fmt.Sprintf("without node %s there are %d nodes: fewer than %d lose every majority with the next failure; add another first", m.NodeID, others, minMembers)
	}
	return shard.OK, ""
}

func (c *Control) nodeRetire(x *NodeRetire) shard.Outcome {
	if c.isRemoved(x.RaftID) {
		return shard.Outcome{Replayed: true}
	}
	m, ok := c.Member(x.RaftID)
	switch {
	case !ok:
		return shard.Outcome{Code: shard.NotFound, Detail: fmt.Sprintf("there is no member with raft ID %016x", x.RaftID)}
	case m.State != MemberRemoving:
		return shard.Outcome{Code: shard.BadState, Detail: fmt.Sprintf("node %s is %s, not being removed", m.NodeID, m.State)}
	}
	c.members.remove(m.key())
	c.removeNode(x.RaftID)
	if c.retired.get(m.NodeID) == nil {
		c.retired.put(&RemovedNode{NodeID: m.NodeID, RaftID: x.RaftID})
	}
	c.replan()
	c.record(shard.Record{Verb: shard.VerbNodeRetire, Detail: fmt.Sprintf("node %s, raft ID %016x", m.NodeID, x.RaftID)})
	return shard.Outcome{}
}

// A raft ID is never reused, because a replica that forgot its log or its vote must not vote again.
// [NodeReplace] and [NodeReadmit] let a new raft ID take over a node ID.

// NodeReplace permanently removes the member Old. In the same step, Node takes over its node ID, its
// state and its placements. The proposer must have checked that every shard has a quorum without Old.
type NodeReplace struct {
	Old  uint64
	Node shard.Node
}

func (c *Control) nodeReplace(x *NodeReplace) shard.Outcome {
	n := &x.Node
	if detail := shard.NodeProblem(n); detail != "" {
		return invalid(detail)
	}
	if m, ok := c.Member(n.RaftID); ok && m.NodeID == n.NodeID {
		return shard.Outcome{Replayed: true}
	}
	m, ok := c.Member(x.Old)
	switch {
	case c.isRemoved(n.RaftID):
		return shard.Outcome{Code: shard.NodeRemoved, Detail: fmt.Sprintf("raft ID %016x was removed from the cluster", n.RaftID)}
	case c.node(n.RaftID) != nil:
		return shard.Outcome{Code: shard.NodeIDTaken, Detail: c.takenBy(n)}
	case !ok || m.NodeID != n.NodeID:
		return shard.Outcome{Code: shard.NotFound, Detail: fmt.Sprintf("node ID %s does not belong to raft ID %016x", n.NodeID, x.Old)}
	case m.State == MemberRemoving:
		return shard.Outcome{Code: shard.NodeRemoved, Detail: fmt.Sprintf("node %s is being removed", m.NodeID)}
	}
	c.members.remove(m.key())
	c.removeNode(x.Old)
	m.RaftID, m.SinceMillis = n.RaftID, c.now
	c.members.put(&m)
	c.nodes.put((*nodeRow)(n))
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
	c.record(shard.Record{Verb: shard.VerbNodeReplace, Actor: n.NodeID, Detail: wire.Cut(fmt.Sprintf("raft ID %016x replaces %016x, peer %s", n.RaftID, x.Old, n.PeerAddr), wire.MaxDetailBytes)})
	return shard.Outcome{}
}

// NodeReadmit is like [NodeAdmit], but also accepts the node ID of a removed node.
type NodeReadmit NodeAdmit

func (c *Control) nodeReadmit(x *NodeReadmit) shard.Outcome {
	o := c.admit((*NodeAdmit)(x), true)
	if o.Code == shard.OK {
		c.retired.remove(x.NodeID) // its raft ID stays removed
	}
	return o
}
