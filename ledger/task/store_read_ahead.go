package task

import (
	"bytes"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// ReadAhead pages tasks in without holding the shard's lock during I/O: [Tasks.PlanReadAhead] only reads the state,
// [ReadAhead.Read] does not access it, and [Tasks.FinishReadAhead] modifies it. Queues drain in about ID order, so
// one scan fetches a task together with those behind it. Results never depend on it.
type ReadAhead struct {
	cold       shard.Cold
	generation uint64 // see Tasks.generation
	ids        []shard.TaskID
	rows       [][]byte // of a prefix of ids
}

// Limits of one ReadAhead.
const (
	readAheadTasks     = 32
	readAheadGap       = 8    // rows of other queues between two tasks
	readAheadCachePart = 16   // of the cache
	readAheadMillis    = 2000 // how long before its due time a task is read
)

// CommandTask guesses the task that an encoded command changes. For some kinds it returns an ID that no task has.
func CommandTask(cmd []byte) (id shard.TaskID) {
	const headBytes = 2
	if len(cmd) >= headBytes+len(id) {
		id = shard.TaskID(cmd[headBytes:])
	}
	return id
}

// PlanReadAhead returns the read of a task and of those that are probably needed next, or nil if it is not paged out.
func (t *Tasks) PlanReadAhead(id shard.TaskID) *ReadAhead {
	s := t.stubs.find(id)
	if s == nil {
		return nil
	}
	r := &ReadAhead{cold: t.cold, generation: t.generation, ids: []shard.TaskID{id}}
	first, gap, room := s.Unpack(), 0, t.cacheLimit/readAheadCachePart
	for w := t.stubs.from(id); w.peek() != nil && gap <= readAheadGap && len(r.ids) < readAheadTasks && room > 0; w.next() {
		b := w.peek().Unpack()
		gap++
		if b.follows(&first, t.now) {
			r.ids, gap = append(r.ids, b.ID), 0
			room -= entryBytes + int64(min(w.peek().waiting, 2*StoredPayloadBytes))
		}
	}
	return r
}

// follows reports whether a task is in the same queue as first, and is ready or about to be due.
func (b *Brief) follows(first *Brief, now int64) bool {
	if b.State != first.State || b.Priority != first.Priority || b.Fleet != first.Fleet || b.Capability != first.Capability {
		return false
	}
	return b.State == shard.StateReady || b.NotBeforeMillis != 0 && b.NotBeforeMillis <= now+readAheadMillis
}

// Read fetches the rows. It ignores errors, which the command or query that needs a row will meet again.
func (r *ReadAhead) Read() {
	if len(r.ids) == 1 {
		if value, found, err := r.cold.Get(openKey(r.ids[0])); found && err == nil {
			r.rows = append(r.rows, value)
		}
		return
	}
	left := len(r.ids) * (readAheadGap + 1)
	_ = r.cold.Scan(openKey(r.ids[0]), append(openKey(r.ids[len(r.ids)-1]), 0), func(key, value []byte) bool {
		if bytes.Equal(key[1:], r.ids[len(r.rows)][:]) {
			r.rows = append(r.rows, wire.Clone(value))
		}
		left--
		return left > 0 && len(r.rows) < len(r.ids)
	})
}

// FinishReadAhead pages in the tasks that were read, unless their rows may have changed since the plan.
func (t *Tasks) FinishReadAhead(r *ReadAhead) {
	if r.generation != t.generation {
		return
	}
	t.shrinkCache()
	for k, value := range r.rows {
		if t.stubs.find(r.ids[k]) != nil {
			_, _ = t.pageInRow(r.ids[k], value) // see Read
		}
	}
}
