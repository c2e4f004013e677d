package raftstore

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// Raft sends MsgTimeoutNow once and silently abandons a leadership transfer after an election
// timeout. The transfer has no effect if that message is lost or the follower cannot campaign yet.
// This file adds retries and reports the result to the caller.

// transferRetryTicks is the interval between transfer retries. A follower that is already
// campaigning ignores them.
const transferRetryTicks = 2

// TransferError reports why a leadership transfer failed.
type TransferError struct {
	Shard  uint32
	To     uint64
	Reason string
}

func (e *TransferError) Error() string {
	return fmt.Sprintf("raftstore: shard %d: leadership not transferred to %x: %s", e.Shard, e.To, e.Reason)
}

// transfer is a leadership transfer in progress.
type transfer struct {
	to      uint64
	term    uint64 // term in which the transfer started
	ticks   int
	started bool // raft has started the transfer, so proposals are held
	done    []func(error)
}

// TransferLeader transfers leadership to another replica. Proposals are held meanwhile, for at most
// one election timeout. done is called inline or from a later Process or Tick. It receives nil once
// the target is known to lead, and otherwise *NotLeaderError, ErrStopped or *TransferError.
func (r *Replica) TransferLeader(to uint64, done func(error)) {
	switch {
	case r.role != raft.StateLeader:
		done(r.notLeader())
		return
	case to == r.cfg.ID:
		done(nil)
		return
	case !slices.Contains(r.confState.GetVoters(), to):
		done(r.transferError(to, "the target is not a voter"))
		return
	}
	if t := r.transfer; t != nil && t.to == to {
		t.done = append(t.done, done)
		return
	}
	r.endTransfer("another transfer began")
	r.transfer = &transfer{to: to, term: r.term, done: []func(error){done}}
	r.pursueTransfer()
}

// pursueTransfer starts the transfer in raft once the target is nearly caught up, because raft then
// drops proposals until the target has the whole log. The allowed lag starts at MaxInflightEntries
// and quadruples each tick, so that transfers also succeed under load.
func (r *Replica) pursueTransfer() {
	t := r.transfer
	if t == nil || t.started || !r.leads() {
		return
	}
	tolerable := uint64(r.cfg.MaxInflightEntries) << min(2*t.ticks, 32)
	for _, f := range r.followers() {
		if f.RaftID == t.to && f.Match+tolerable >= r.lastIndex() {
			t.started = true
			r.offered = leadershipOffer{to: t.to, term: r.term}
			r.raftTransfer(t.to)
		}
	}
}

func (r *Replica) transferError(to uint64, reason string) error {
	return &TransferError{Shard: r.cfg.Shard, To: to, Reason: reason}
}

// tickTransfer retries the transfer or times it out.
func (r *Replica) tickTransfer() {
	t := r.transfer
	if t == nil {
		return
	}
	t.ticks++
	switch {
	case t.ticks >= r.cfg.ElectionTicks && r.leads():
		r.raftTransfer(r.cfg.ID) // cancels raft's transfer so that proposals resume
		r.queue.held = false
		r.endTransfer(r.transferFailureReason(t.to))
	case t.ticks >= 2*r.cfg.ElectionTicks:
		r.endTransfer("this replica stepped down, and no leader is known yet")
	case t.started && t.ticks%transferRetryTicks == 0 && r.leads():
		r.raftTransfer(r.cfg.ID)
		r.raftTransfer(t.to)
	}
}

// raftTransfer starts a transfer in raft, or cancels it if to is this replica. It does nothing if
// leadership was just lost, because raft would forward the request and peers reject that message.
func (r *Replica) raftTransfer(to uint64) {
	if r.rn.BasicStatus().RaftState == raft.StateLeader {
		r.rn.TransferLeader(to)
	}
}

// transferFailureReason explains why the target did not take over in time.
func (r *Replica) transferFailureReason(to uint64) string {
	for _, f := range r.followers() {
		switch {
		case f.RaftID != to:
		case !f.Active:
			return "the target is not responding"
		case f.Snapshot:
			return "the target is receiving a snapshot"
		case f.Match < r.lastIndex():
			return fmt.Sprintf("the target's log is at index %d of %d", f.Match, r.lastIndex())
		}
	}
	return "the target did not win the election in time"
}

func (r *Replica) lastIndex() uint64 {
	last, err := r.cfg.Log.LastIndex()
	if err != nil {
		return 0
	}
	return last
}

// observeTransfer completes the transfer once a new leader is known.
func (r *Replica) observeTransfer() {
	t := r.transfer
	switch {
	case t == nil || r.term == t.term && r.leads():
	case r.lead == t.to:
		r.finishTransfer(nil)
	case r.lead != 0:
		r.endTransfer(fmt.Sprintf("%x leads now", r.lead))
	}
}

// leadershipOffer identifies the last replica that was told to campaign. It outlasts its transfer, because the message may
// still be in transit.
type leadershipOffer struct{ to, term uint64 }

// observeLateTarget schedules early campaigns if a target acts on an offer after the log has grown. Its vote request deposes
// this leader although it cannot win, so the shard would have no leader until an election timeout.
func (r *Replica) observeLateTarget(m *pb.Message) {
	if m.GetType() != pb.MsgVote || r.offered != (leadershipOffer{to: m.GetFrom(), term: m.GetTerm() - 1}) {
		return
	}
	if m.GetIndex() < r.lastIndex() {
		r.campaign = campaignPlan{attempts: r.cfg.ElectionTicks / campaignRetryTicks}
	}
}

func (r *Replica) endTransfer(reason string) {
	if r.transfer != nil {
		r.finishTransfer(r.transferError(r.transfer.to, reason))
	}
}

func (r *Replica) finishTransfer(err error) {
	if t := r.transfer; t != nil {
		r.transfer = nil
		for _, done := range t.done {
			done(err)
		}
	}
}
