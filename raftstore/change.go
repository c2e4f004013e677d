package raftstore

import (
	"encoding/binary"
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// MaxReplicas bounds the voters of one shard. The caller bounds the learners.
const MaxReplicas = 15

// minVoters is the number of voters below which removal is rejected. If one of two voters were
// removed, the other could restart without knowing that the change committed, and would wait
// forever for the removed voter.
const minVoters = 2

// ChangeKind is the type of a membership change.
type ChangeKind uint8

// Membership changes. A new replica starts as a learner, which receives the log but does not vote.
const (
	AddLearner ChangeKind = iota + 1
	Promote
	Remove
)

func (k ChangeKind) String() string {
	switch k {
	case AddLearner:
		return "add learner"
	case Promote:
		return "promote"
	case Remove:
		return "remove"
	}
	return fmt.Sprintf("change %d", uint8(k))
}

// Change is a single change to a shard's membership.
type Change struct {
	Kind   ChangeKind
	RaftID uint64
}

// ChangeError reports a rejected membership change. The membership is unchanged.
type ChangeError struct {
	Shard  uint32
	Change Change
	Reason string
}

func (e *ChangeError) Error() string {
	return fmt.Sprintf("raftstore: shard %d: %v %x: %s", e.Shard, e.Change.Kind, e.Change.RaftID, e.Reason)
}

// changeContextBytes is the size of the tag (raft ID and sequence number) that identifies a
// proposed change in the log. The tag is needed because raft silently replaces a rejected change
// with an empty entry.
const changeContextBytes = 16

// pendingChange is the unresolved membership change proposed by this replica.
type pendingChange struct {
	change      Change
	done        func(index uint64, err error)
	proposed    bool
	seq         uint64
	index, term uint64 // 0 until it is in the log
	orphanTicks int
}

// ProposeChange proposes a membership change. Process calls done with the entry's index once it is
// applied locally. A *ChangeError, ErrChangePending or *NotLeaderError means that the change was
// not applied; ErrUnknown means that it may have been.
func (r *Replica) ProposeChange(c Change, done func(index uint64, err error)) {
	if r.change != nil {
		done(0, ErrChangePending)
		return
	}
	r.change = &pendingChange{change: c, done: done}
}

// proposeChange validates the pending change immediately before proposing it, so that the state
// cannot change in between.
func (r *Replica) proposeChange() {
	p := r.change
	if p == nil || p.proposed {
		return
	}
	if err := r.refuseChange(p.change); err != nil {
		r.endChange(0, err)
		return
	}
	p.proposed, p.seq = true, r.pending.nextSeq()
	own := binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, r.cfg.ID), p.seq)
	kind := map[ChangeKind]pb.ConfChangeType{AddLearner: pb.ConfChangeAddLearnerNode, Promote: pb.ConfChangeAddNode, Remove: pb.ConfChangeRemoveNode}[p.change.Kind]
	cc := &pb.ConfChangeV2{Context: own, Changes: []*pb.ConfChangeSingle{{Type: kind.Enum(), NodeId: new(p.change.RaftID)}}}
	if err := r.rn.ProposeConfChange(cc); err != nil {
		r.endChange(0, &NotLeaderError{Shard: r.cfg.Shard}) // leadership is being transferred
	}
}

func (r *Replica) refuseChange(c Change) error {
	switch {
	case !r.leads():
		return r.notLeader()
	case r.ledTerm != r.term:
		return ErrChangePending // unapplied entries may hold a change from an earlier leader
	}
	if why := r.validateChange(c); why != "" {
		return &ChangeError{Shard: r.cfg.Shard, Change: c, Reason: why}
	}
	return nil
}

// validateChange returns the reason to reject c, or "" if it is safe.
func (r *Replica) validateChange(c Change) string {
	voters, learners := r.confState.GetVoters(), r.confState.GetLearners()
	voter, learner := slices.Contains(voters, c.RaftID), slices.Contains(learners, c.RaftID)
	switch {
	case c.RaftID == 0 || c.RaftID >= 1<<63:
		return "invalid raft ID"
	case c.Kind == AddLearner && voter:
		return "the replica is already a voter"
	case c.Kind == AddLearner && learner:
		return "the replica is already a learner"
	case c.Kind == Promote && learner && len(voters) >= MaxReplicas:
		return fmt.Sprintf("the shard already has the maximum of %d voters", MaxReplicas)
	case c.Kind == Promote && voter:
		return "the replica is already a voter"
	case c.Kind == Promote && !learner:
		return "the replica is not a learner"
	case c.Kind == Promote:
		return r.notCaughtUp(c.RaftID)
	case c.Kind == Remove && !voter && !learner:
		return "the node is not a replica of the shard"
	case c.Kind == Remove && c.RaftID == r.cfg.ID:
		return "the replica leads the shard; transfer the leadership first"
	case c.Kind == Remove && voter && len(voters) <= minVoters:
		return fmt.Sprintf("the replica is one of the last %d voters; add another first", minVoters)
	case c.Kind == Remove && voter:
		if live, need := r.liveVoters(c.RaftID), (len(voters)-1)/2+1; live < need {
			return fmt.Sprintf("only %d reachable voters would remain, and a quorum needs %d", live, need)
		}
	case c.Kind != Remove && c.Kind != AddLearner:
		return "unknown change kind"
	}
	return ""
}

// notCaughtUp returns the reason why a learner cannot be promoted yet, or "". A lagging voter would
// delay commits if another voter failed.
func (r *Replica) notCaughtUp(id uint64) string {
	for _, f := range r.followers() {
		if f.RaftID != id {
			continue
		}
		switch {
		case !f.Active:
			return "the replica is not responding"
		case f.Snapshot || !f.KeepsUp:
			return fmt.Sprintf("the replica has not caught up: its log is at index %d of %d", f.Match, r.lastIndex())
		}
		return ""
	}
	return "unknown replica"
}

// liveVoters counts the responsive voters, including this replica and excluding without.
func (r *Replica) liveVoters(without uint64) int {
	live := 1
	for _, f := range r.followers() {
		if f.Active && f.RaftID != without && slices.Contains(r.confState.GetVoters(), f.RaftID) {
			live++
		}
	}
	return live
}

func (r *Replica) endChange(index uint64, err error) {
	if p := r.change; p != nil {
		r.change = nil
		p.done(index, err)
	}
}

// assignChange finds the log entry of the pending change. If there is none, raft rejected the
// change.
func (r *Replica) assignChange(entries []*pb.Entry) {
	p := r.change
	if p == nil || !p.proposed || p.index != 0 {
		return
	}
	for _, e := range entries {
		var cc pb.ConfChangeV2
		if e.GetType() != pb.EntryConfChangeV2 || proto.Unmarshal(e.GetData(), &cc) != nil {
			continue
		}
		if own := cc.GetContext(); len(own) == changeContextBytes && binary.LittleEndian.Uint64(own) == r.cfg.ID && binary.LittleEndian.Uint64(own[8:]) == p.seq {
			p.index, p.term = e.GetIndex(), e.GetTerm()
			return
		}
	}
	r.endChange(0, ErrChangePending)
}

// settleChange resolves the pending change when its index is applied. A different term at that
// index means that the change was lost.
func (r *Replica) settleChange(index, term uint64) {
	p := r.change
	switch {
	case p == nil || p.index == 0 || p.index > index:
	case p.index == index && p.term == term:
		r.endChange(index, nil)
	case p.index == index:
		r.endChange(0, r.notLeader())
	}
}

// failChangeInSnapshot fails the pending change with ErrUnknown if an installed snapshot covers its
// index.
func (r *Replica) failChangeInSnapshot() {
	if p := r.change; p != nil && p.index != 0 && p.index <= r.applied {
		r.endChange(p.index, ErrUnknown)
	}
}

// stopChange fails the pending change when the replica stops.
func (r *Replica) stopChange() {
	if p := r.change; p != nil && !p.proposed {
		r.endChange(0, ErrStopped)
	}
	r.endChange(0, ErrUnknown)
}

// tickChange times out a change that is still pending after leadership was lost.
func (r *Replica) tickChange() {
	p := r.change
	if p == nil || r.leads() {
		return
	}
	if p.orphanTicks++; p.orphanTicks > 2*r.cfg.ElectionTicks {
		r.endChange(p.index, ErrUnknown)
	}
}

// applyChange applies a committed configuration change.
func (r *Replica) applyChange(e *pb.Entry) error {
	var cc pb.ConfChangeV2
	if e.GetType() == pb.EntryConfChange {
		var v1 pb.ConfChange
		if err := proto.Unmarshal(e.GetData(), &v1); err != nil {
			return fmt.Errorf("%v: %w", err, ErrCorrupt)
		}
		r.confState = r.rn.ApplyConfChange(v1.AsV2())
	} else {
		if err := proto.Unmarshal(e.GetData(), &cc); err != nil {
			return fmt.Errorf("%v: %w", err, ErrCorrupt)
		}
		r.confState = r.rn.ApplyConfChange(&cc)
	}
	r.confChanged = true
	return nil
}

// excludedFromElections reports whether this replica must stay out of elections. That is the case if it was
// removed, dropped its data and rejoined, until it has reapplied all entries it once acknowledged.
// An earlier vote could elect a candidate that lacks entries committed with this replica's
// acknowledgement.
func (r *Replica) excludedFromElections() bool { return r.applied < r.cfg.SilentUntil }
