package task

import (
	"fmt"
	"maps"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A backlog may hold millions of tasks that no command touches for days. Once a checkpoint has the row of a waiting
// task, its entry is only a cache of that row. When the cache is full, its oldest entries are paged out: each is
// replaced by a stub. A task that finishes before the next checkpoint never enters the cache.
//
// Invariants:
//
//   - An unfinished task has an entry or a stub, never both.
//   - The row of a stub is current and readable from Cold, and so is the row of its idempotency key.
//   - Commands decide on entries, so their results do not depend on what is paged out. [Tasks.find] pages one
//     task in. A command that walks Tasks.order first calls [Tasks.pageInAll] for the tasks that it may affect.
//   - Nothing is paged out during a command, so its pointers to entries stay valid.
//   - Read methods page nothing in.

// taskCache lists the entries that may be paged out, oldest first. An item whose task has changed since is stale,
// and counts until it reaches the front.
type taskCache struct {
	items   []cachedTask
	bytes   int64
	pagedIn int // tasks since the last Freeze
}

type cachedTask struct {
	id           shard.TaskID
	place, bytes uint32
}

// Estimates of the memory of an entry with its indexes, and of a Txn.
const (
	entryBytes = 256
	txnBytes   = 512
)

// SetCacheBytes limits the memory of the waiting tasks that a checkpoint holds. The others are read from Cold
// when they are needed. Replicas may use different limits. The default, 0, keeps all of them in memory.
func (t *Tasks) SetCacheBytes(limit int64) { t.cacheLimit = limit }

// waits reports whether the task has no holder that the log knows of, and has yet to run.
func (e *entry) waits() bool {
	return e.state == shard.StateReady || e.state == shard.StateSubmitted || e.state == shard.StateAwaitingApproval
}

// pageable reports whether an unchanged task may leave memory. Pins and Handed need the entries of theirs.
func (t *Tasks) pageable(e *entry) bool {
	return t.cacheLimit > 0 && e.listed == 0 && e.waits() && (e.x == nil || len(e.x.Handoffs) == 0) && !t.pins.hasLease(e.id)
}

// noteCached adds an entry to the cache, if it may be paged out.
func (t *Tasks) noteCached(i uint32, e *entry) {
	if !t.pageable(e) {
		return
	}
	size := entryBytes + e.rowSize()
	if e.x != nil {
		size += txnBytes
	}
	t.cache.items = append(t.cache.items, cachedTask{e.id, i, uint32(size)})
	t.cache.bytes += int64(size)
}

// shrinkCache pages tasks out until the cache fits. It does nothing while a checkpoint is being written, because
// an entry then looks unchanged before its row is readable.
func (t *Tasks) shrinkCache() {
	c := &t.cache
	if c.bytes <= t.cacheLimit || t.writing {
		return
	}
	for c.bytes > t.cacheLimit {
		oldest := c.items[0]
		c.items, c.bytes = c.items[1:], c.bytes-int64(oldest.bytes)
		if e := t.slab.at(oldest.place); e.id == oldest.id && t.pageable(e) {
			var v specView
			r := wire.NewReader(e.spec)
			v.read(&r)
			t.stubs.add(e, &v, e.err != "")
			t.stubRows.added++
			t.freeEntry(oldest.place, e)
		}
	}
	t.order.sweep()
}

// decodeOpen decodes the row of an unfinished task.
func (t *Tasks) decodeOpen(w *row, id shard.TaskID, value []byte) error {
	if err := w.decode(id, value); err != nil {
		return err
	}
	if w.e.state.Terminal() || id.Shard() != t.shard {
		return fmt.Errorf("task %s is not an open task of this shard: %w", id, wire.ErrMalformed)
	}
	t.lazyFloor.raise(&w.e)
	return nil
}

// pageIn replaces a task's stub by an entry.
func (t *Tasks) pageIn(id shard.TaskID) (uint32, error) {
	value, found, err := t.cold.Get(openKey(id))
	if err != nil {
		return 0, err
	}
	if !found {
		return 0, fmt.Errorf("waiting task %s has no row: %w", id, wire.ErrMalformed)
	}
	return t.pageInRow(id, value)
}

func (t *Tasks) pageInRow(id shard.TaskID, value []byte) (uint32, error) {
	var w row
	if err := t.decodeOpen(&w, id, value); err != nil {
		return 0, err
	}
	loaded := w.entry(t.names)
	loaded.waiting = t.stubs.remove(id).waiting
	i, e := t.keep(&loaded)
	t.noteCached(i, e)
	t.cache.pagedIn++
	return i, nil
}

// pageInAll pages in the selected tasks for the current command.
func (t *Tasks) pageInAll(selected func(*stub) bool) {
	var ids []shard.TaskID
	for w := t.stubs.from(shard.TaskID{}); w.peek() != nil; w.next() {
		if s := w.peek(); selected(s) {
			ids = append(ids, s.ID)
		}
	}
	for _, id := range ids {
		t.find(id)
	}
}

// restoreOpen indexes an unfinished task that no stub row covers. The oldest ones fill half of the cache.
func (t *Tasks) restoreOpen(w *row) {
	if t.cache.bytes >= t.cacheLimit/2 && t.pageable(&w.e) {
		e := w.view(t.names)
		t.waiting.update(e)
		t.stubs.add(e, &w.v, len(w.err) > 0)
		t.stubRows.added++
		return
	}
	loaded := w.entry(t.names)
	i, e := t.keep(&loaded)
	t.waiting.update(e)
	t.noteCached(i, e)
	if e.x != nil && len(e.x.Handoffs) > 0 {
		t.indexHandoffs(e.id)
	}
}

// pageInPinned completes Restore, which reads the pins after the tasks.
func (t *Tasks) pageInPinned() error {
	for _, id := range slices.SortedFunc(maps.Keys(t.pins.byTask), shard.TaskID.Compare) {
		if t.stubs.find(id) == nil || !t.pins.hasLease(id) {
			continue
		}
		if _, err := t.pageIn(id); err != nil {
			return err
		}
	}
	return nil
}

// peekEntry is like find for the read methods. It returns nil if the task does not exist.
func (t *Tasks) peekEntry(id shard.TaskID) (*entry, error) {
	if i := t.byID.find((*[16]byte)(&id)); i != 0 {
		if e := t.slab.at(i); !e.evicted() {
			return e, nil
		}
		return nil, nil
	}
	var value []byte
	var found bool
	var err error
	paged := t.stubs.find(id) != nil
	if paged {
		value, found, err = t.cold.Get(openKey(id))
	}
	// A snapshot replaces the rows shortly before Restore, so a reader may find that a stub's task has finished.
	if !found && err == nil && (paged || t.mayBeCold(&id)) {
		value, found, err = t.cold.Get(endedKey(id))
	}
	if !found || err != nil {
		return nil, err
	}
	var w row
	if err := w.decode(id, value); err != nil {
		return nil, err
	}
	e := new(w.e)
	e.class = &class{fleet: string(w.v.fleet), action: string(w.v.action), target: string(w.v.target)}
	e.agent, e.err, e.result = string(w.agent), string(w.err), nilIfEmpty(e.result)
	e.flags = e.flags&storedFlags | w.v.related()
	t.lazyFloor.raise(e)
	return e, nil
}

// peekIndexed returns the entry of a task that is in memory or paged out. It returns nil for any other task,
// and for an unreadable one.
func (t *Tasks) peekIndexed(id *shard.TaskID) *entry {
	if i := t.byID.find((*[16]byte)(id)); i != 0 {
		return t.slab.at(i)
	}
	if t.stubs.find(*id) == nil {
		return nil
	}
	e, _ := t.peekEntry(*id) // the task's next command or Peek reports the error
	return e
}

// Paging describes the tasks that wait on disk. It differs between replicas, and no command depends on it.
type Paging struct {
	Tasks   int   // paged out
	Bytes   int64 // approximate memory that they still use in a shard's leader
	Unsaved int   // approximate number of tasks that join or leave the backlog, and stay in memory until the next checkpoint
}

// Paging returns the current figures.
func (t *Tasks) Paging() Paging {
	waiting := int(t.counts[shard.StateReady] + t.counts[shard.StateSubmitted] + t.counts[shard.StateAwaitingApproval])
	joined := max(waiting-t.stubs.count-len(t.cache.items)-t.pins.leases, 0)
	return Paging{t.stubs.count, t.stubs.bytes, min(joined+t.cache.pagedIn, len(t.dirty))}
}
