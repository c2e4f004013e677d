package raftstore

import (
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
)

// announceAfter is how long a leader delays an append that has no entries and only carries the
// commit index. At low rates about 40% of appends are of this kind. Each costs a frame and a
// wake-up per follower, although followers rarely wait for it. The next append with entries carries
// the commit index too and replaces the delayed message.
const announceAfter = time.Millisecond

// announcements holds the latest delayed empty append for each peer.
type announcements map[uint64]*pb.Message

// take reports whether m is delayed. It drops any delayed message that m supersedes.
func (a announcements) take(m *pb.Message) (held bool) {
	if m.GetType() != pb.MsgApp {
		return false
	}
	if len(m.GetEntries()) > 0 {
		delete(a, m.GetTo())
		return false
	}
	a[m.GetTo()] = m
	return true
}

// announce sends the delayed appends. It runs on the engine's goroutine.
func (e *engine) announce() {
	e.announcing = false
	for _, s := range e.shards {
		if s.detached {
			continue
		}
		for to, m := range s.held {
			delete(s.held, to)
			if m.GetTerm() == s.replica.term {
				s.transmit(m)
			}
		}
	}
}

// Announce immediately sends the commit index to the followers of a shard led by this node. Call it
// when a request on a follower is waiting for the commit.
func (s *Store) Announce(shard uint32) {
	if sh, err := s.running(shard); err == nil {
		e := s.env.engine(sh.id)
		e.post(e.announce)
	}
}

// armAnnounce schedules announce.
func (e *engine) armAnnounce() {
	if !e.announcing {
		e.announcing = true
		e.announcer.Reset(announceAfter)
	}
}

// Each shard's heartbeat phase depends on when its leader was elected, so a node that leads several
// shards would send heartbeats on almost every tick. Heartbeats are therefore delayed to a tick
// common to all shards, where they share one frame and wake-up. The common tick
// determines the rate; see Config.heartbeatTicks. Heartbeats that confirm a read are not delayed.
//
// Heartbeat responses, a third of an idle node's frames, are delayed in the same way, but only on
// idle shards. A leader relies on them to detect lost appends.

// quietTicks is the number of ticks without entries after which heartbeat responses are delayed.
const quietTicks = 20

// heartbeats holds a shard's delayed heartbeats and responses until the common tick.
type heartbeats struct {
	held, answers map[uint64]*pb.Message // by peer
	due           bool
	quiet         int // ticks since entries were last received
}

// take reports whether m is delayed. Messages that confirm a read never are.
func (h *heartbeats) take(m *pb.Message) bool {
	if len(m.GetContext()) > 0 {
		return false
	}
	switch m.GetType() {
	case pb.MsgHeartbeat:
		h.held[m.GetTo()] = m
		return true
	case pb.MsgHeartbeatResp:
		if h.quiet >= quietTicks {
			h.answers[m.GetTo()] = m
			return true
		}
	}
	return false
}

// sendBeats sends the delayed heartbeats and responses if they are due.
func (s *shard) sendBeats() {
	if !s.beats.due {
		return
	}
	s.beats.due = false
	for _, held := range []map[uint64]*pb.Message{s.beats.held, s.beats.answers} {
		for to, m := range held {
			delete(held, to)
			if m.GetTerm() == s.replica.term {
				s.transmit(m)
			}
		}
	}
}
