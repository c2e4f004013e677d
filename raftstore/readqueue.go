package raftstore

import (
	"encoding/binary"

	"go.etcd.io/raft/v3"
)

// readQueue batches linearizable reads. One ReadIndex attempt runs at a time and covers all reads
// queued before it started. Each attempt uses a new context, so that a response to an older attempt
// cannot confirm it.
type readQueue struct {
	waiting   []func(uint64, error) // for the next attempt
	attempt   []func(uint64, error) // in flight
	context   uint64                // context of the current or last attempt
	ticks     uint64                // age of the current attempt
	confirmed []confirmedRead       // waiting until index is applied
}

type confirmedRead struct {
	index uint64
	done  []func(uint64, error)
}

func (q *readQueue) push(done func(uint64, error)) { q.waiting = append(q.waiting, done) }

// tick retries an attempt that raft dropped silently.
func (q *readQueue) tick(timeout uint64) {
	if q.attempt == nil {
		return
	}
	if q.ticks++; q.ticks >= timeout {
		q.retry()
	}
}

func (q *readQueue) retry() {
	q.waiting = append(q.attempt, q.waiting...)
	q.attempt = nil
}

// startReads starts an attempt. It waits until an entry of the leader's term is applied, because a
// single-voter group would otherwise return a stale index.
func (r *Replica) startReads() {
	q := &r.reads
	if len(q.waiting) == 0 {
		return
	}
	if r.role != raft.StateLeader {
		if !r.awaitingLeader() {
			q.failAll(r.notLeader())
		}
		return
	}
	if q.attempt != nil || r.ledTerm != r.term {
		return
	}
	if r.rn.BasicStatus().RaftState != raft.StateLeader {
		return // leadership was just lost; raft would forward the read, and the new leader would reject it
	}
	q.context++
	q.ticks = 0
	q.attempt, q.waiting = q.waiting, nil
	r.rn.ReadIndex(binary.LittleEndian.AppendUint64(nil, q.context))
}

func (q *readQueue) confirm(rs raft.ReadState, applied uint64) {
	if q.attempt == nil || len(rs.RequestCtx) != 8 || binary.LittleEndian.Uint64(rs.RequestCtx) != q.context {
		return
	}
	q.confirmed = append(q.confirmed, confirmedRead{rs.Index, q.attempt})
	q.attempt = nil
	q.applied(applied)
}

func (q *readQueue) applied(applied uint64) {
	keep := q.confirmed[:0]
	for _, c := range q.confirmed {
		if c.index > applied {
			keep = append(keep, c)
			continue
		}
		for _, done := range c.done {
			done(c.index, nil)
		}
	}
	clear(q.confirmed[len(keep):])
	q.confirmed = keep
}

// failAll fails all unconfirmed reads. Confirmed reads stay valid under any leader, so they fail
// only on ErrStopped.
func (q *readQueue) failAll(err error) {
	for _, done := range q.attempt {
		done(0, err)
	}
	for _, done := range q.waiting {
		done(0, err)
	}
	q.attempt, q.waiting = nil, nil
	if err == ErrStopped {
		for _, c := range q.confirmed {
			for _, done := range c.done {
				done(0, err)
			}
		}
		q.confirmed = nil
	}
}
