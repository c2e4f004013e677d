package raftstore

import (
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// A replica that is removed and added again starts with an empty log. A delayed acknowledgement
// from its previous incarnation can make the leader overestimate that log. This is safe, because
// the replica is a learner and the entries were already committed. However, raft never lowers a
// follower's match index, so every append would be rejected for the rest of the term. The leader
// therefore transfers leadership, and the new leader probes the follower again.

// A leader transfers leadership after a follower rejects minDenials appends in a row, over at least
// denialTimeouts election timeouts, with a log shorter than it acknowledged. Merely delayed
// rejections stay below these thresholds.
const (
	minDenials     = 8
	denialTimeouts = 3
)

// denial tracks a follower that reports a shorter log than it acknowledged.
type denial struct {
	since uint64 // tick
	count int
}

// noteAppended inspects a follower's append response before raft processes it.
func (r *Replica) noteAppended(m *pb.Message) {
	from := m.GetFrom()
	if !m.GetReject() {
		delete(r.denials, from)
		return
	}
	if r.role != raft.StateLeader || m.GetTerm() != r.term {
		return
	}
	match := uint64(0)
	r.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if id == from {
			match = pr.Match
		}
	})
	if m.GetRejectHint() >= match {
		return
	}
	d, ok := r.denials[from]
	if !ok {
		d.since = r.ticks
	}
	d.count++
	r.denials[from] = d
	if d.count < minDenials || r.ticks-d.since < uint64(denialTimeouts*r.cfg.ElectionTicks) || r.transfer != nil {
		return
	}
	if best := r.mostAdvanced(nil); best.RaftID != 0 {
		r.cfg.Logger.Warningf("%x no longer has the entries up to %d that it acknowledged; transferring leadership to %x to reset its progress", from, match, best.RaftID)
		delete(r.denials, from)
		r.TransferLeader(best.RaftID, func(error) {}) // on failure, further rejections trigger a retry
	}
}

// mostAdvanced returns the responsive, non-excluded voter with the longest log. RaftID is 0 if
// there is none.
func (r *Replica) mostAdvanced(excluded func(id uint64) bool) FollowerStatus {
	best := FollowerStatus{}
	for _, f := range r.followers() {
		if f.Active && slices.Contains(r.confState.GetVoters(), f.RaftID) && (excluded == nil || !excluded(f.RaftID)) &&
			(best.RaftID == 0 || f.Match > best.Match) {
			best = f
		}
	}
	return best
}
