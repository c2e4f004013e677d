package ledger

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
)

// ReplicationFactor is the number of voters per shard, given enough nodes.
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
	members    []Member      // by raft ID
	invites    []Invite      // by node ID
	placements []Placement   // indexed by shard; empty before PlacementInit
	retired    []RemovedNode // by node ID
}

// RemovedNode holds the IDs of a permanently removed node.
type RemovedNode struct {
	NodeID string
	RaftID uint64
}

// Members returns the cluster's members, sorted by raft ID. There are none before [PlacementInit].
func (c *Control) Members() []Member { return slices.Clone(c.members) }

// Member returns the member with the given raft ID.
func (c *Control) Member(raftID uint64) (Member, bool) {
	if i, ok := c.memberAt(raftID); ok {
		return c.members[i], true
	}
	return Member{}, false
}

// Invites returns the admitted nodes that have not joined yet, sorted by node ID.
func (c *Control) Invites() []Invite { return slices.Clone(c.invites) }

// Retired returns the removed nodes, sorted by node ID.
func (c *Control) Retired() []RemovedNode { return slices.Clone(c.retired) }

// IsRemoved reports whether a raft ID was permanently removed.
func (c *Control) IsRemoved(raftID uint64) bool { return c.isRemoved(raftID) }

// Placements returns the placement of each shard, indexed by shard. Callers must not modify the
// slices in them.
func (c *Control) Placements() []Placement { return slices.Clone(c.placements) }

func (c *Control) memberAt(raftID uint64) (int, bool) {
	return slices.BinarySearchFunc(c.members, raftID, func(m Member, id uint64) int { return cmp.Compare(m.RaftID, id) })
}

func (c *Control) inviteAt(nodeID string) (int, bool) {
	return slices.BinarySearchFunc(c.invites, nodeID, func(v Invite, id string) int { return strings.Compare(v.NodeID, id) })
}

func (c *Control) retiredAt(nodeID string) (int, bool) {
	return slices.BinarySearchFunc(c.retired, nodeID, func(v RemovedNode, id string) int { return strings.Compare(v.NodeID, id) })
}

// active counts the members that may hold replicas, excluding raft ID without.
func (c *Control) active(without uint64) (n int) {
	for i := range c.members {
		if c.members[i].holdsReplicas() && c.members[i].RaftID != without {
			n++
		}
	}
	return n
}

// blockingMember returns a draining or removing member that blocks the given state change, or 0 if there
// is none. Removals may run concurrently. Otherwise two failed nodes that were assigned each
// other's replicas would deadlock.
func (c *Control) blockingMember(of uint64, to MemberState) uint64 {
	for i := range c.members {
		if m := &c.members[i]; m.RaftID != of && (m.State == MemberDraining || m.State == MemberRemoving && to != MemberRemoving) {
			return m.RaftID
		}
	}
	return 0
}

func (c *Control) putMember(m Member) {
	if i, ok := c.memberAt(m.RaftID); ok {
		c.members[i] = m
	} else {
		c.members = slices.Insert(c.members, i, m)
	}
	c.touch(rowMember, raftName(m.RaftID))
}

// Membership rows; see control_rows.go for the other control rows:
//
//	'm' raft ID u64 BE  a member: raft ID, node ID, state u8, since
//	'i' node ID         an admitted node: node ID, peer address, by, since
//	'p' shard u32 BE    a placement: epoch, voters, learners
//	'y' node ID         a removed node: node ID, raft ID
const (
	rowMember    = 'm'
	rowInvite    = 'i'
	rowPlacement = 'p'
	rowRetired   = 'y'
)

func shardRow(shard uint32) string {
	var b [4]byte
	binary.BigEndian.PutUint32(b[:], shard)
	return string(b[:])
}

func (m *Member) append(dst []byte) []byte {
	dst = appendString(appendUint(dst, m.RaftID), m.NodeID)
	return appendInt(append(dst, uint8(m.State)), m.SinceMillis)
}

func (v *Invite) append(dst []byte) []byte {
	return appendInt(appendString(appendString(appendString(dst, v.NodeID), v.PeerAddr), v.By), v.SinceMillis)
}

func (p *Placement) append(dst []byte) []byte {
	return appendRaftIDs(appendRaftIDs(appendUint(dst, p.Epoch), p.Voters), p.Learners)
}

// memberRow encodes a membership row, or returns nil if it was deleted.
func (c *Control) memberRow(b []byte, d rowName) []byte {
	switch d.prefix {
	case rowMember:
		if i, ok := c.memberAt(binary.BigEndian.Uint64([]byte(d.name))); ok {
			return c.members[i].append(b)
		}
	case rowInvite:
		if i, ok := c.inviteAt(d.name); ok {
			return c.invites[i].append(b)
		}
	case rowPlacement:
		if shard := binary.BigEndian.Uint32([]byte(d.name)); int(shard) < len(c.placements) {
			return c.placements[shard].append(b)
		}
	case rowRetired:
		if i, ok := c.retiredAt(d.name); ok {
			return appendUint(appendString(b, c.retired[i].NodeID), c.retired[i].RaftID)
		}
	}
	return nil
}

// restoreMemberRow restores a membership row and returns the name in its key.
func (c *Control) restoreMemberRow(prefix byte, r *reader) (name string) {
	switch prefix {
	case rowMember:
		m := Member{RaftID: r.uint(), NodeID: r.string(), State: MemberState(r.u8()), SinceMillis: r.int()}
		if m.State < MemberJoining || m.State > MemberMaintenance {
			r.fail("no such state of a member")
		}
		c.members = append(c.members, m)
		return raftName(m.RaftID)
	case rowInvite:
		v := Invite{NodeID: r.string(), PeerAddr: r.string(), By: r.string(), SinceMillis: r.int()}
		c.invites = append(c.invites, v)
		return v.NodeID
	case rowPlacement:
		p := Placement{Shard: uint32(len(c.placements)), Epoch: r.uint(), Voters: readRaftIDs(r), Learners: readRaftIDs(r)}
		c.placements = append(c.placements, p)
		return shardRow(p.Shard)
	case rowRetired:
		v := RemovedNode{NodeID: r.string(), RaftID: r.uint()}
		c.retired = append(c.retired, v)
		return v.NodeID
	}
	r.fail("not a row of the control shard")
	return ""
}

// digest hashes the membership. Without members it returns h.
func (m *membership) digest(h uint64) uint64 {
	var buf []byte
	for i := range m.members {
		buf = m.members[i].append(buf[:0])
		h = hashBytes(h, buf)
	}
	for i := range m.invites {
		buf = m.invites[i].append(buf[:0])
		h = hashBytes(h, buf)
	}
	for i := range m.placements {
		buf = m.placements[i].append(buf[:0])
		h = hashBytes(h, buf)
	}
	for i := range m.retired {
		h = mix(hashBytes(h, []byte(m.retired[i].NodeID)), m.retired[i].RaftID)
	}
	return h
}

// clearMembers deletes the old cluster's members after a restore. Removed nodes stay removed.
func (c *Control) clearMembers() {
	for i := range c.members {
		c.touch(rowMember, raftName(c.members[i].RaftID))
	}
	for i := range c.invites {
		c.touch(rowInvite, c.invites[i].NodeID)
	}
	for i := range c.placements {
		c.touch(rowPlacement, shardRow(uint32(i)))
	}
	c.members, c.invites, c.placements = nil, nil, nil
}

func (p *Placement) String() string {
	return fmt.Sprintf("epoch %d, voters %x, learners %x", p.Epoch, p.Voters, p.Learners)
}
