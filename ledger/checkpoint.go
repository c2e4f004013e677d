package ledger

import (
	"cmp"
	"fmt"
	"slices"
)

// Freeze returns the changes since the last Freeze: rows to write, keys to delete and the
// checkpoint metadata. All tasks remain in memory until Thaw.
func (t *Tasks) Freeze() (puts []KV, deletes [][]byte, meta []byte) {
	meta = t.BeginFreeze()
	puts, deletes, _ = t.FreezeSome(len(t.frozen))
	return puts, deletes, meta
}

// BeginFreeze starts a checkpoint of the current state and returns its metadata. Its cost does not
// depend on the number of changed tasks. Call FreezeSome to get the rows.
func (t *Tasks) BeginFreeze() (meta []byte) {
	if t.encoded < len(t.frozen) {
		panic("ledger: invariant: Freeze started before the previous one finished")
	}
	t.freezeExtras()
	t.payloads.freeze()
	t.notes.cold = t.notes.last > 0
	if len(t.frozen) == 0 {
		t.frozen, t.dirty = t.dirty, t.frozen
	} else { // the previous Freeze was never thawed
		t.frozen, t.dirty = append(t.frozen, t.dirty...), t.dirty[:0]
	}
	t.freeze++
	t.renewal.steps = renewalMinSteps + 4*len(t.frozen)/renewalStepRows
	return t.appendMeta(nil)
}

// FreezeSome encodes up to n more tasks of the current checkpoint and reports whether any remain.
// Apply may run between calls; it encodes a frozen task before changing it.
func (t *Tasks) FreezeSome(n int) (puts []KV, deletes [][]byte, more bool) {
	return t.FreezeInto(new(Room), n)
}

// Room is a reusable buffer for FreezeInto. The zero value is ready to use.
type Room struct {
	arena []byte
	puts  []KV
}

// FreezeInto is like FreezeSome but reuses the buffers in room. It overwrites the rows previously returned from
// that buffer.
func (t *Tasks) FreezeInto(room *Room, n int) (puts []KV, deletes [][]byte, more bool) {
	from, to := t.encoded, min(t.encoded+n, len(t.frozen))
	size := 0
	for _, i := range t.frozen[from:to] {
		size += t.slab.at(i).rowSize() + rowKeysSize
	}
	if cap(room.arena) < size {
		room.arena = make([]byte, 0, size)
	}
	t.rows.arena = room.arena[:0]
	t.rows.puts = append(slices.Grow(room.puts[:0], len(t.rows.puts)+2*(to-from)), t.rows.puts...)
	for _, i := range t.frozen[from:to] {
		if e := t.slab.at(i); e.listed == t.freeze-1 {
			t.encode(e)
		}
	}
	t.encoded = to
	puts, deletes = t.rows.puts, t.rows.deletes
	room.puts, t.rows = puts, rows{}
	puts, deletes = t.payloads.appendRows(puts, deletes)
	return puts, deletes, to < len(t.frozen)
}

// rows holds encoded rows that FreezeSome has not returned yet.
type rows struct {
	puts    []KV
	deletes [][]byte
	arena   []byte
}

func (w *rows) key(prefix byte, name *[16]byte) []byte {
	start := len(w.arena)
	w.arena = appendRowKey(w.arena, prefix, name)
	return w.arena[start:len(w.arena):len(w.arena)]
}

// encode writes a frozen task's rows.
func (t *Tasks) encode(e *entry) {
	w := &t.rows
	if e.evicted() {
		t.encodeGone(e)
		return
	}
	if need := e.rowSize() + rowKeysSize; cap(w.arena)-len(w.arena) < need {
		w.arena = make([]byte, 0, need)
	}
	id := (*[16]byte)(&e.id)
	here, there := entryFlags(flagOpenRow), entryFlags(flagEndedRow)
	prefix, other := byte(prefixOpen), byte(prefixEnded)
	if e.state.Terminal() {
		here, there, prefix, other = there, here, other, prefix
	} else if e.flags&flagPacked != 0 {
		e.spec, e.result = clone(e.spec), clone(e.result)
		e.flags &^= flagPacked
	}
	k := w.key(prefix, id)
	start := len(w.arena)
	w.arena = e.appendRow(w.arena)
	w.puts = append(w.puts, KV{k, w.arena[start:len(w.arena):len(w.arena)]})
	if e.flags&there != 0 {
		w.deletes = append(w.deletes, w.key(other, id))
	}
	if e.flags&flagKeyRow == 0 && e.key != ([16]byte{}) {
		k := len(w.arena)
		w.arena = appendKeyKey(w.arena, e.era, &e.key)
		v := len(w.arena)
		w.arena = append(w.arena, e.id[:]...)
		w.puts = append(w.puts, KV{w.arena[k:v:v], w.arena[v:len(w.arena):len(w.arena)]})
		t.eras.add(e.era, 1)
	}
	e.flags = e.flags&^there | here | flagKeyRow
	e.listed = 0
}

// entryForUpdate returns the entry at slab index i for modification, after encoding it if the current
// checkpoint still needs it. Commands must access in-memory entries only through this method.
func (t *Tasks) entryForUpdate(i uint32) *entry {
	e := t.slab.at(i)
	if t.encoded < len(t.frozen) && e.listed == t.freeze-1 {
		t.encode(e)
	}
	return e
}

// Thaw tells the ledger that the last Freeze is readable from Cold. The finished tasks in that
// checkpoint are dropped from memory, unless they have changed since.
func (t *Tasks) Thaw() {
	for t.ThawSome(len(t.frozen)) {
	}
}

// ThawSome is like Thaw but handles at most n tasks and reports whether any remain. Apply may run
// between calls.
func (t *Tasks) ThawSome(n int) (more bool) {
	if t.encoded < len(t.frozen) {
		panic("ledger: invariant: thawed before the Freeze finished")
	}
	to := min(t.thawed+n, len(t.frozen))
	for _, i := range t.frozen[t.thawed:to] {
		e := t.slab.at(i)
		if !e.state.Terminal() || e.listed != 0 || e.flags&flagUnused != 0 {
			continue
		}
		t.byID.remove(i)
		t.oldIDs.add((*[16]byte)(&e.id))
		t.leftMillis = max(t.leftMillis, e.id.Millis())
		if e.key != ([16]byte{}) {
			t.byKey.remove(i)
		}
		t.order.drop(e.id)
		t.slab.put(i)
	}
	t.order.sweep()
	if t.thawed = to; to < len(t.frozen) {
		return true
	}
	t.frozen, t.encoded, t.thawed = t.frozen[:0], 0, 0
	t.thawTombstones()
	t.payloads.thaw()
	return t.renewFilters()
}

// Restore rebuilds the state from the checkpoint in Cold. meta is the metadata that Freeze returned
// for that checkpoint, or nil if there is no checkpoint.
func (t *Tasks) Restore(meta []byte) error {
	t.reset()
	if meta == nil {
		return nil
	}
	if err := t.restore(meta); err != nil {
		t.reset()
		return fmt.Errorf("ledger: shard %d: checkpoint: %w", t.shard, err)
	}
	return nil
}

func (t *Tasks) restore(meta []byte) error {
	if err := t.readMeta(meta); err != nil {
		return fmt.Errorf("meta: %w", err)
	}
	t.restoredMillis, t.leftMillis = t.coldMillis, t.coldMillis
	var bad error
	var open [NumStates]uint64
	var w row
	from, to := prefixRange(prefixOpen)
	err := t.cold.Scan(from, to, func(key, value []byte) bool {
		if bad = checkRowKey(key); bad != nil {
			return false
		}
		if bad = w.decode(TaskID(key[1:]), value); bad != nil {
			return false
		}
		e := w.entry(t.names)
		if e.state.Terminal() || e.id.Shard() != t.shard {
			bad = fmt.Errorf("task %s is not an open task of this shard: %w", e.id, ErrMalformed)
			return false
		}
		open[e.state]++
		_, kept := t.keep(&e)
		if t.waiting.update(kept); e.x != nil && len(e.x.Handoffs) > 0 {
			t.indexHandoffs(e.id)
		}
		return true
	})
	if err = cmp.Or(err, bad); err != nil {
		return err
	}
	for s, n := range open {
		if !State(s).Terminal() && n != t.counts[s] {
			return fmt.Errorf("%d tasks are %s, but the metadata counts %d: %w", n, State(s), t.counts[s], ErrMalformed)
		}
	}
	if err := cmp.Or(t.restoreKeys(), t.loadRestoreTime(), t.loadNoteCount()); err != nil {
		return err
	}
	return t.restoreExtras()
}

func checkRowKey(key []byte) error {
	if len(key) != rowKeySize {
		return fmt.Errorf("key of %d bytes: %w", len(key), ErrMalformed)
	}
	return nil
}
