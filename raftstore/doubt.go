package raftstore

import (
	"bytes"
	"cmp"
	"errors"

	pb "go.etcd.io/raft/v3/raftpb"
)

// A replica enters recovery mode (doubt in identifiers) when its log has lost its tail or is a
// stale copy. It has then forgotten entries that it acknowledged and votes that it cast. Its vote
// could elect a candidate that lacks committed entries, and its acknowledgements could let a
// deposed leader commit conflicting ones.
//
// The replica therefore jumps to a term above any it could have seen, and never votes in that term.
// This prevents double votes and cuts off earlier leaders. It follows and acknowledges as usual,
// but stays out of elections until one of these holds:
//
//   - It has applied an entry of a later term. That term's leader was elected without it, by a
//     majority that holds every committed entry, so the replica now has them too.
//   - It has learned the peers' last log positions in that term or later. It needs them from all
//     peers, or from enough peers outside recovery mode to intersect every majority. Those peers
//     can no longer accept entries of earlier terms, so a log at least as up to date as all of
//     theirs is complete. The replica votes for such a log, or campaigns if its own qualifies.
//     Without this rule, two replicas that lost their tails together would wait forever.
//
// Log positions are taken from pre-vote requests. A replica in recovery mode sends them as usual,
// tagged with doubtMark, but ignores granted pre-votes until its log qualifies.

// DoubtHint tells an operator how to handle a replica whose status is Doubtful. Its value is part
// of the released API and must not change.
const DoubtHint = "start the other nodes: it catches up by itself, and has no vote until then. If one of them is lost for good: `quorate node remove` it, then `quorate node add` a new one; " +
	"while there is no leader for that, create the file " + acceptFile + " in this node's data directory and start it again, to do without what nobody else has"

// doubt is the state of a replica in recovery mode.
type doubt struct {
	term  uint64              // recovery ends when an entry of a later term is applied; 0 outside recovery mode
	heard map[uint64]heardEnd // log positions reported in that term or later, by peer
}

type heardEnd struct {
	logEnd
	doubtful bool
}

// doubtMark is the context of vote requests from a replica in recovery mode. Older versions ignore
// it.
var doubtMark = []byte("in doubt")

// logEnd identifies the last entry of a log. Of two logs, the one with the greater logEnd holds
// every entry committed in either.
type logEnd struct{ term, index uint64 }

func (a logEnd) compare(b logEnd) int {
	return cmp.Or(cmp.Compare(a.term, b.term), cmp.Compare(a.index, b.index))
}

func (a logEnd) before(b logEnd) bool { return a.compare(b) < 0 }

func (r *Replica) logEnd() logEnd {
	last := r.lastIndex()
	term, err := r.cfg.Log.Term(last)
	if err != nil {
		return logEnd{} // a valid log never has the zero position
	}
	return logEnd{term, last}
}

// isCompleteLog reports whether a log that ends at end is known to hold all committed entries.
func (r *Replica) isCompleteLog(end logEnd) bool {
	voters := r.confState.GetVoters()
	heard, sure := 0, 0
	for _, id := range voters {
		other, known := r.doubt.heard[id]
		if id == r.cfg.ID || !known {
			continue
		}
		if end.before(other.logEnd) {
			return false
		}
		if heard++; !other.doubtful {
			sure++
		}
	}
	majority := len(voters)/2 + 1
	return heard >= len(voters)-1 || sure > len(voters)-majority
}

// acceptsElectionMessage reports whether an election message should be passed to raft.
func (r *Replica) acceptsElectionMessage(m *pb.Message) bool {
	switch {
	case r.excludedFromElections():
		return false
	case r.doubt.term == 0:
		return !r.isStaleCandidate(m)
	case m.GetType() == pb.MsgTimeoutNow:
		return false
	case m.GetType() == pb.MsgPreVoteResp:
		return m.GetReject() || r.isCompleteLog(r.logEnd())
	}
	if m.GetTerm() <= r.doubt.term {
		r.cfg.Send(&pb.Message{Type: pb.MsgPreVoteResp.Enum(), To: new(m.GetFrom()), From: new(r.cfg.ID), Term: new(max(r.term, r.doubt.term)), Reject: new(true)})
		return false
	}
	end := logEnd{m.GetLogTerm(), m.GetIndex()}
	if r.doubt.heard == nil {
		r.doubt.heard = map[uint64]heardEnd{}
	}
	if m.GetType() == pb.MsgPreVote {
		r.doubt.heard[m.GetFrom()] = heardEnd{end, bytes.Equal(m.GetContext(), doubtMark)}
	}
	return r.isCompleteLog(end)
}

// startDoubt enters recovery mode at startup if the log lost data, or resumes an earlier recovery.
func (r *Replica) startDoubt() error {
	r.doubt.term = r.cfg.DoubtTerm
	if r.cfg.Doubtful {
		return r.enterDoubt(r.doubt.term)
	}
	return errors.Join(r.leaveTerm(r.doubt.term), r.settleDoubt())
}

// enterDoubt enters recovery mode after the log lost entries or votes from terms up to term.
func (r *Replica) enterDoubt(term uint64) error {
	term = max(term, r.term) + termRaise
	if err := r.cfg.Doubt(term); err != nil {
		return err
	}
	r.doubt = doubt{term: term}
	return r.leaveTerm(term)
}

// leaveTerm advances to a later term with no vote and no known leader.
func (r *Replica) leaveTerm(to uint64) error {
	if to <= r.rn.BasicStatus().HardState.GetTerm() {
		return nil
	}
	return r.rn.Step(&pb.Message{Type: pb.MsgForgetLeader.Enum(), From: new(r.cfg.ID), Term: new(to)})
}

// settleDoubt leaves recovery mode once an entry of a later term has been applied.
func (r *Replica) settleDoubt() error {
	if r.doubt.term == 0 || r.appliedTerm <= r.doubt.term {
		return nil
	}
	r.doubt = doubt{}
	return r.cfg.Doubt(0)
}
