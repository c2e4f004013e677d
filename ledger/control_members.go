package ledger

import (
	"encoding/binary"
	"fmt"
	"slices"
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

func (s MemberState) String() string { return word(memberStateNames, uint8(s)) }

// Member is a node's membership record.
type Member struct {
	RaftID      uint64
	NodeID      string
	State       MemberState
	SinceMillis int64 // time of the last state change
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

// Membership rows; see control_rows.go for the other control rows:
//
//	'm' raft ID u64 BE  a member: raft ID, node ID, state u8, since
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
	dst = appendString(appendUint(dst, m.RaftID), m.NodeID)
	return appendInt(append(dst, uint8(m.State)), m.SinceMillis)
}

func (m *Member) read(r *reader) {
	*m = Member{RaftID: r.uint(), NodeID: r.string(), State: MemberState(r.u8()), SinceMillis: r.int()}
	if m.State < MemberJoining || m.State > MemberMaintenance {
		r.fail("unknown member state")
	}
}

func (v *Invite) key() string { return v.NodeID }

func (v *Invite) append(dst []byte) []byte {
	return appendInt(appendString(appendString(appendString(dst, v.NodeID), v.PeerAddr), v.By), v.SinceMillis)
}

func (v *Invite) read(r *reader) {
	v.NodeID, v.PeerAddr, v.By, v.SinceMillis = r.string(), r.string(), r.string(), r.int()
}

func (v *RemovedNode) key() string { return v.NodeID }
func (v *RemovedNode) append(dst []byte) []byte {
	return appendUint(appendString(dst, v.NodeID), v.RaftID)
}
func (v *RemovedNode) read(r *reader)       { v.NodeID, v.RaftID = r.string(), r.uint() }
func (v *RemovedNode) hash(h uint64) uint64 { return mix(hashBytes(h, []byte(v.NodeID)), v.RaftID) }

func (p *Placement) append(dst []byte) []byte {
	return appendRaftIDs(appendRaftIDs(appendUint(dst, p.Epoch), p.Voters), p.Learners)
}

func (c *Control) placementRow(key string, dst []byte) []byte {
	if shard := binary.BigEndian.Uint32([]byte(key)); int(shard) < len(c.placements) {
		return c.placements[shard].append(dst)
	}
	return nil
}

// restorePlacement relies on rows arriving in shard order.
func (c *Control) restorePlacement(_ string, r *reader) string {
	p := Placement{Shard: uint32(len(c.placements)), Epoch: r.uint(), Voters: readRaftIDs(r), Learners: readRaftIDs(r)}
	c.placements = append(c.placements, p)
	return shardRow(p.Shard)
}

func (c *Control) placementDigest(h uint64) uint64 {
	for i := range c.placements {
		h = hashBytes(h, c.placements[i].append(nil))
	}
	return h
}

// clearMembers deletes the old cluster's members after a restore. Removed nodes stay removed.
func (c *Control) clearMembers() {
	c.members.removeFunc(func(*Member) bool { return true })
	c.invites.removeFunc(func(*Invite) bool { return true })
	for i := range c.placements {
		c.touch(rowPlacement, shardRow(uint32(i)))
	}
	c.placements = nil
}

func (p *Placement) String() string {
	return fmt.Sprintf("epoch %d, voters %x, learners %x", p.Epoch, p.Voters, p.Learners)
}
