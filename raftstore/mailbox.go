package raftstore

import (
	"sync"
	"sync/atomic"

	pb "go.etcd.io/raft/v3/raftpb"
)

// Limits on the raft messages queued for one shard. Further messages are dropped, and raft resends
// them.
const (
	mailboxMessages     = 4096
	mailboxMessageBytes = 64 << 20
)

// mailbox is the input queue of a shard's goroutine. It is double-buffered, so that take is a swap.
type mailbox struct {
	pending     atomic.Bool // the mailbox has input
	wake        func()      // wakes the consumer
	maxCommands int
	maxBytes    int
	mu          struct {
		sync.Mutex
		letters
		spare    letters
		commands int // commands queued here or in the replica, until proposed or rejected
		bytes    int
		closed   bool
	}
}

type letters struct {
	messages     []*pb.Message
	messageBytes int
	proposals    []Proposal
	calls        []func() // run on the shard's goroutine
	tick         bool
	beat         bool // delayed heartbeats are due
	stop         bool // write a final checkpoint, then stop
	abort        bool // stop immediately
}

func newMailbox(maxCommands, maxBytes int, wake func()) *mailbox {
	return &mailbox{wake: wake, maxCommands: maxCommands, maxBytes: maxBytes}
}

// signal wakes the consumer after an enqueue. The consumer clears pending before it calls take.
func (m *mailbox) signal() {
	if !m.pending.Load() && !m.pending.Swap(true) {
		m.wake()
	}
}

// take returns the queued input. The caller owns it until the next take.
func (m *mailbox) take() letters {
	m.mu.Lock()
	defer m.mu.Unlock()
	l, s := m.mu.letters, m.mu.spare
	m.mu.letters = letters{messages: s.messages[:0], proposals: s.proposals[:0], calls: s.calls[:0]}
	m.mu.spare = l
	return l
}

// release clears the references so that they can be garbage collected.
func (l letters) release() {
	clear(l.messages)
	clear(l.proposals)
	clear(l.calls)
}

// tick queues a tick without waking the engine. The caller wakes it once after ticking all shards.
func (m *mailbox) tick(beat bool) {
	m.mu.Lock()
	m.mu.tick, m.mu.beat = true, m.mu.beat || beat
	m.mu.Unlock()
	m.pending.Store(true)
}

func (m *mailbox) finish(abort bool) {
	m.mu.Lock()
	if abort {
		m.mu.abort = true
	} else {
		m.mu.stop = true
	}
	m.mu.Unlock()
	m.signal()
}

// call queues fn to run on the shard's goroutine. It returns false if the mailbox is closed.
func (m *mailbox) call(fn func()) bool {
	m.mu.Lock()
	ok := !m.mu.closed
	if ok {
		m.mu.calls = append(m.mu.calls, fn)
	}
	m.mu.Unlock()
	if ok {
		m.signal()
	}
	return ok
}

func (m *mailbox) message(msg *pb.Message, size int) {
	m.mu.Lock()
	ok := !m.mu.closed && len(m.mu.messages) < mailboxMessages &&
		(m.mu.messageBytes == 0 || m.mu.messageBytes+size <= mailboxMessageBytes)
	if ok {
		m.mu.messages = append(m.mu.messages, msg)
		m.mu.messageBytes += size
	}
	m.mu.Unlock()
	if ok {
		m.signal()
	}
}

// propose queues the proposals that fit and fails the rest.
func (m *mailbox) propose(ps []Proposal, maxCommandBytes int) {
	refused := ErrOverloaded
	m.mu.Lock()
	n := 0
	if m.mu.closed {
		refused = ErrStopped
	} else {
		for _, p := range ps {
			size := len(p.Command)
			if size > maxCommandBytes || m.mu.commands == m.maxCommands || m.mu.bytes+size > m.maxBytes {
				break
			}
			m.mu.commands++
			m.mu.bytes += size
			n++
		}
		m.mu.proposals = append(m.mu.proposals, ps[:n]...)
	}
	m.mu.Unlock()
	if n > 0 {
		m.signal()
	}
	if n == len(ps) {
		return
	}
	if len(ps[n].Command) > maxCommandBytes {
		ps[n].answer(Result{Err: ErrTooLarge})
		m.propose(ps[n+1:], maxCommandBytes)
		return
	}
	for _, p := range ps[n:] {
		p.answer(Result{Err: refused})
	}
}

// left releases the capacity of commands that were proposed or rejected.
func (m *mailbox) left(commands, bytes int) {
	m.mu.Lock()
	m.mu.commands -= commands
	m.mu.bytes -= bytes
	m.mu.Unlock()
}

func (m *mailbox) queued() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.commands
}

// close fails queued proposals and rejects further input. Queued calls are dropped, so their
// callers must also wait on shard.done.
func (m *mailbox) close() {
	m.mu.Lock()
	m.mu.closed = true
	rest := m.mu.letters
	m.mu.letters = letters{}
	m.mu.Unlock()
	for _, p := range rest.proposals {
		p.answer(Result{Err: ErrStopped})
	}
}
