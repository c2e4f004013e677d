package raftstore

import (
	"bytes"
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"
)

// A node cannot tell by itself that its data directory is a stale copy. Replicas therefore report
// their applied positions periodically, and peers persist them. Peers echo the position in vote
// requests, heartbeats and appends that start before it. A replica whose log ends before the echoed
// position enters recovery mode (doubt.go). The position is sent in fields that raft does not use
// in these messages: the term in Vote and the index in RejectHint.

// Reached records that a peer has applied the given entry.
func (r *Replica) Reached(peer, term, index uint64) {
	end := logEnd{term, index}
	if r.reached == nil {
		r.reached = map[uint64]logEnd{}
	}
	if r.reached[peer].before(end) {
		r.reached[peer] = end
	}
}

// attachKnownPosition adds the recipient's last known log position to m.
func (r *Replica) attachKnownPosition(m *pb.Message) {
	switch m.GetType() {
	case pb.MsgVote, pb.MsgPreVote, pb.MsgHeartbeat, pb.MsgApp:
	default:
		return
	}
	end, known := r.reached[m.GetTo()]
	if !known || m.GetType() == pb.MsgApp && m.GetIndex() >= end.index { // common case
		return
	}
	m.Vote, m.RejectHint = new(end.term), new(end.index)
}

// checkKnownPosition checks the local log against the position that a peer echoed in m.
func (r *Replica) checkKnownPosition(m *pb.Message) error {
	if m.RejectHint == nil || r.doubt.term != 0 || r.excludedFromElections() {
		return nil
	}
	switch m.GetType() {
	case pb.MsgVote, pb.MsgPreVote, pb.MsgHeartbeat, pb.MsgApp:
	default:
		return nil
	}
	had, have := logEnd{m.GetVote(), m.GetRejectHint()}, r.logEnd()
	if !have.before(had) || had.term < r.loss.owed { // an accepted loss is not news
		return nil
	}
	return r.handleLostEntries(m, had.index)
}

// handleLostEntries handles the discovery that the log once reached index but no longer does.
func (r *Replica) handleLostEntries(m *pb.Message, index uint64) error {
	if r.cfg.Doubt == nil {
		return fmt.Errorf("entries were lost: leader %x has this replica's acknowledgement of index %d, but the log ends at %d",
			m.GetFrom(), index, r.lastIndex())
	}
	r.cfg.Logger.Errorf("peer %x reports that this replica's log reached index %d, but the local log ends at %d", m.GetFrom(), index, r.lastIndex())
	return r.enterDoubt(m.GetTerm())
}

// isStaleCandidate reports whether m is a vote request from a peer that has lost entries and is not in
// recovery mode.
func (r *Replica) isStaleCandidate(m *pb.Message) bool {
	switch m.GetType() {
	case pb.MsgVote, pb.MsgPreVote:
		return logEnd{m.GetLogTerm(), m.GetIndex()}.before(r.reached[m.GetFrom()]) && !bytes.Equal(m.GetContext(), doubtMark)
	}
	return false
}
