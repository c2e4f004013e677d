package raftstore

import (
	"context"
	"time"

	"go.etcd.io/raft/v3"
)

// Diagnosis is the local replica's state, for explaining why a shard has no leader.
type Diagnosis struct {
	Shard              uint32
	State              string // raft state: StateFollower, StatePreCandidate, StateCandidate or StateLeader
	Term, Vote, Leader uint64
	Last, Commit       uint64 // last and committed index of the local log
	Applied            uint64
	Voters             []uint64
	LeaderlessTicks    int // ticks without a known leader
	Campaigns          int // early campaigns still planned
	Silent             bool
	Doubtful           bool          // the replica lost acknowledged entries and does not vote until it confirms that others have them
	SilentUntil        uint64        // the replica stays out of elections until it has applied this index
	HeldRequests       int           // vote requests waiting for a log sync
	HeldTicks          uint64        // age of the oldest held request
	Heard              []HeardFrom   // each peer's last message while there was no leader
	Installing         bool          // a snapshot is pending or being installed
	DiskStalled        bool          // a log write is stalled, or was recently
	DiskPending        time.Duration // age of the current log write
	Transferring       uint64        // target of a leadership transfer
	Waiting            int           // commands queued
}

// HeardFrom describes the last message from a peer.
type HeardFrom struct {
	RaftID   uint64
	Type     string
	Term     uint64
	TicksAgo uint64
}

// heardMessage records the last message from a peer.
type heardMessage struct {
	kind       string
	term, tick uint64
}

// votesHeld counts vote requests whose term is not durable yet.
type votesHeld struct {
	n     int
	since uint64 // tick
}

// holdVotes records n vote requests that wait for their term to be durable. Call release once it
// is.
func (r *Replica) holdVotes(n int) (release func()) {
	if r.held.n == 0 {
		r.held.since = r.ticks
	}
	r.held.n += n
	return func() { r.held.n -= n }
}

func (r *Replica) diagnose() Diagnosis {
	st := r.rn.BasicStatus()
	d := Diagnosis{
		Shard: r.cfg.Shard, State: st.RaftState.String(), Term: st.HardState.GetTerm(), Vote: st.HardState.GetVote(), Leader: st.Lead,
		Last: r.lastIndex(), Commit: st.HardState.GetCommit(), Applied: r.applied, Voters: r.confState.GetVoters(),
		LeaderlessTicks: r.leaderless, Campaigns: r.campaign.attempts, Silent: r.excludedFromElections(), Doubtful: r.doubt.term != 0, SilentUntil: r.cfg.SilentUntil,
		HeldRequests: r.held.n, Waiting: r.queue.len(),
	}
	if r.held.n > 0 {
		d.HeldTicks = r.ticks - r.held.since
	}
	if r.transfer != nil {
		d.Transferring = r.transfer.to
	}
	if r.role == raft.StateLeader {
		for _, f := range r.followers() {
			if at, ok := r.heard[f.RaftID]; ok {
				d.Heard = append(d.Heard, HeardFrom{RaftID: f.RaftID, Type: "answer", TicksAgo: r.ticks - at})
			}
		}
		return d
	}
	for _, id := range r.confState.GetVoters() {
		if m, ok := r.spoke[id]; ok {
			d.Heard = append(d.Heard, HeardFrom{RaftID: id, Type: m.kind, Term: m.term, TicksAgo: r.ticks - m.tick})
		}
	}
	return d
}

// Diagnose returns the state that explains why a shard has no leader. It runs on the shard's
// engine, so a timeout indicates that the engine is stuck.
func (s *Store) Diagnose(ctx context.Context, shard uint32) (Diagnosis, error) {
	sh, err := s.running(shard)
	if err != nil {
		return Diagnosis{}, err
	}
	d, err := callOnShard(ctx, sh, func(answer func(Diagnosis, error)) {
		d := sh.replica.diagnose()
		d.Installing = sh.detached || sh.arrived != nil
		answer(d, nil)
	})
	h := s.DiskHealth()
	d.Shard, d.DiskStalled, d.DiskPending = shard, h.Stalled, h.Pending
	return d, err
}
