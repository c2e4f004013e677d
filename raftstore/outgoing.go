package raftstore

import pb "go.etcd.io/raft/v3/raftpb"

// Raft sends every commit to each follower immediately and acknowledges every append, even an empty
// one. At a few thousand commands per second these messages dominate peer traffic, and each costs
// wake-ups and system calls on both sides. Redundant ones are therefore dropped. This is safe
// because raft resends lost messages after a heartbeat.

// acknowledged is the last successful append response sent to a peer.
type acknowledged struct {
	term, index, tick uint64
}

// sendAll sends the messages that are not superseded by later ones.
func (r *Replica) sendAll(messages []*pb.Message) {
	for i, m := range messages {
		if !superseded(m, messages[i+1:]) {
			r.send(m)
		}
	}
}

// superseded reports whether a later message to the same peer makes m redundant.
func superseded(m *pb.Message, later []*pb.Message) bool {
	switch m.GetType() {
	case pb.MsgApp:
		if len(m.GetEntries()) > 0 {
			return false
		}
	case pb.MsgAppResp:
		if m.GetReject() {
			return false
		}
	default:
		return false
	}
	for _, n := range later {
		if n.GetTo() == m.GetTo() && n.GetType() == m.GetType() && n.GetTerm() == m.GetTerm() && !n.GetReject() &&
			n.GetIndex() >= m.GetIndex() && n.GetCommit() >= m.GetCommit() {
			return true
		}
	}
	return false
}

// send sends m unless it repeats an acknowledgement from the same tick. Repeats in later ticks are
// sent, because the first may have been lost.
func (r *Replica) send(m *pb.Message) {
	if (r.doubt.term != 0 || r.loss.owed != 0) && (m.GetType() == pb.MsgPreVote || m.GetType() == pb.MsgVote) {
		m.Context = doubtMark
	}
	r.shrinkProbe(m)
	r.attachKnownPosition(m)
	if r.loss.owed != 0 && m.GetType() == pb.MsgVoteResp {
		m.Context = lossMark
	}
	if m.GetType() == pb.MsgAppResp && !m.GetReject() {
		a := acknowledged{m.GetTerm(), m.GetIndex(), r.ticks}
		last := r.acked[m.GetTo()]
		if last.term == a.term && last.tick == a.tick && last.index >= a.index {
			return
		}
		r.acked[m.GetTo()] = a
	}
	r.cfg.Send(m)
}
