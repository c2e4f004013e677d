package raftstore

import (
	"fmt"
	"sync"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// maxIndex is above any index and term ever reached: 2^62 entries take 146,000 years at a million a second.
const maxIndex = 1 << 62

var commandScratch = sync.Pool{New: func() any { return new([][]byte) }}

// decodeMessage decodes a message and rejects it if no correct peer could have sent it. Raft panics
// on some invalid messages, and an undecodable entry would stop every replica that applies it. The
// entries alias b.
func decodeMessage(self, from uint64, b []byte) (*pb.Message, error) {
	m := new(pb.Message)
	if err := unmarshal(b, m); err != nil {
		return nil, fmt.Errorf("%v: %w", err, ErrMalformed)
	}
	bad := func(what string) (*pb.Message, error) {
		return nil, fmt.Errorf("%v from %x: %s: %w", m.GetType(), from, what, ErrMalformed)
	}
	switch m.GetType() {
	case pb.MsgApp, pb.MsgAppResp, pb.MsgVote, pb.MsgVoteResp, pb.MsgPreVote, pb.MsgPreVoteResp,
		pb.MsgHeartbeat, pb.MsgHeartbeatResp, pb.MsgTimeoutNow:
	default:
		return bad("message type is not allowed between peers")
	}
	switch {
	case m.Type == nil:
		return bad("no type")
	case m.GetFrom() != from || from == 0:
		return bad(fmt.Sprintf("wrong sender %x", m.GetFrom()))
	case m.GetTo() != self:
		return bad(fmt.Sprintf("wrong recipient %x", m.GetTo()))
	case m.GetTerm() == 0:
		return bad("no term")
	case max(m.GetTerm(), m.GetIndex(), m.GetLogTerm(), m.GetCommit(), m.GetRejectHint(), m.GetVote()) >= maxIndex:
		return bad("field out of range")
	case m.GetSnapshot() != nil || len(m.GetResponses()) > 0:
		return bad("unexpected snapshot or responses")
	case m.GetType() != pb.MsgApp && len(m.GetEntries()) > 0:
		return bad("entries")
	case m.GetType() == pb.MsgHeartbeatResp && len(m.GetContext()) != 0 && len(m.GetContext()) != 8:
		return bad("invalid context size")
	}
	term, index := m.GetLogTerm(), m.GetIndex()
	for _, e := range m.GetEntries() {
		index++
		if e.GetIndex() != index || e.GetTerm() < term || e.GetTerm() > m.GetTerm() || e.GetTerm() == 0 {
			return bad("entries are out of sequence")
		}
		term = e.GetTerm()
		if err := checkEntryData(e); err != nil {
			return bad(err.Error())
		}
	}
	return m, nil
}

func checkEntryData(e *pb.Entry) error {
	switch e.GetType() {
	case pb.EntryNormal:
		if len(e.GetData()) == 0 {
			return nil
		}
		scratch := commandScratch.Get().(*[][]byte)
		_, commands, err := unpackEntry(e.GetData(), *scratch)
		clear(commands)
		*scratch = commands
		commandScratch.Put(scratch)
		return err
	case pb.EntryConfChange:
		return proto.Unmarshal(e.GetData(), new(pb.ConfChange))
	case pb.EntryConfChangeV2:
		return proto.Unmarshal(e.GetData(), new(pb.ConfChangeV2))
	}
	return fmt.Errorf("entry type %d", e.GetType())
}

// check rejects messages that would make raft panic or that reveal lost entries.
func (r *Replica) check(m *pb.Message) error {
	switch m.GetType() {
	case pb.MsgApp:
		if index := r.contradicted(m); index != 0 {
			return &forkError{m.GetFrom(), index, fmt.Sprintf("this replica committed log entries %d to %d", index, r.commit)}
		}
	case pb.MsgAppResp:
		last, err := r.cfg.Log.LastIndex()
		if err != nil {
			return err
		}
		// Entries are stored by the Process call that proposes them, so a peer cannot be ahead of
		// the leader's log.
		if r.role == raft.StateLeader && m.GetTerm() == r.term && !m.GetReject() && m.GetIndex() > last {
			return &aheadError{m.GetIndex(), last}
		}
	case pb.MsgHeartbeat:
		last, err := r.cfg.Log.LastIndex()
		if err != nil {
			return err
		}
		if r.excludedFromElections() && m.GetCommit() > last {
			// The commit index refers to this replica's previous incarnation. Clamp it so that the
			// replica still responds; see noteAppended.
			m.Commit = &last
		}
		if m.GetTerm() >= r.term && m.GetCommit() > last { // the leader has acknowledgements for entries that are missing here
			return r.handleLostEntries(m, m.GetCommit())
		}
	}
	return nil
}
