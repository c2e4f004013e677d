package task

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Evict permanently deletes finished tasks and their idempotency keys, but not their audit records.
// The shard leader proposes it when their retention expires. It skips tasks that did not finish
// before BeforeMillis, and tasks with a [Txn] (see [EvictSettled]).
type Evict struct {
	BeforeMillis int64
	IDs          []shard.TaskID // at most maxEvict
}

const maxEvict = 1024

// EvictSettled is like Evict but also deletes tasks with a [Txn], once they need no further
// resolution. Evict keeps its behavior so that old logs replay unchanged.
type EvictSettled Evict

func (t *Tasks) evict(c *Evict, txns bool) shard.Outcome {
	return t.evictEach(c, txns, func(int, *entry) {})
}

// evictEach calls evicting with the position in c.IDs of each task that it is about to evict.
func (t *Tasks) evictEach(c *Evict, txns bool, evicting func(k int, e *entry)) shard.Outcome {
	if len(c.IDs) > maxEvict {
		return shard.Outcome{Code: shard.Invalid, Detail: fmt.Sprintf("%d tasks exceed the limit of %d", len(c.IDs), maxEvict)}
	}
	n := 0
	for k, id := range c.IDs {
		i, e := t.find(id)
		if e != nil && i == 0 { // copy: settled calls find, which overwrites t.scratch
			own := *e
			e = &own
		}
		if e == nil || !e.state.Terminal() || e.completed >= c.BeforeMillis || e.x != nil && !(txns && t.settled(e)) {
			continue
		}
		if e.awaitsUndo() && (len(e.steps.parents) > 0 || e.hasUndos()) { // calls wait for the undo, or it needs the steps
			continue
		}
		if i == 0 { // reload from the checkpoint
			i, e = t.keep(e)
		}
		evicting(k, e)
		t.counts[e.state]--
		t.endedSum -= e.sum()
		t.countDeadLetter(e, -1)
		t.dropKey(i, e)
		e.flags |= flagEvicted // hidden, but in memory until a checkpoint deletes its rows
		t.dropFields(e, t.store.payloads.noteEvicted)
		t.evictSteps(e)
		t.store.payloads.freedBytes += int64(len(e.spec) + len(e.result) + deletedRowBytes)
		t.slab.setSpec(e, nil)
		e.result, e.err, e.x = nil, "", nil
		e.patch = nil
		t.touch(i, e)
		t.renewal.evictions++
		n++
	}
	if n == 0 {
		return shard.Outcome{Replayed: true}
	}
	t.rec = shard.Record{Verb: shard.VerbEvict, Index: t.index, TimeMillis: t.now, Detail: fmt.Sprintf("%d tasks that ended before %d", n, c.BeforeMillis)}
	t.journal.Write(&t.rec)
	return shard.Outcome{}
}

// dropKey removes a task's idempotency key from the index.
func (t *Tasks) dropKey(i uint32, e *entry) {
	if e.key == ([16]byte{}) {
		return
	}
	t.byKey.remove(i)
	if e.flags&flagKeyRow != 0 {
		t.extras = append(t.extras, extra{prefixKey, e.key, e.era})
	}
	e.key = [16]byte{}
}

// settled reports whether a finished transactional task can be evicted. A halted saga or a failed
// rollback cannot, because it waits for a person. A possible manual rollback does not block
// eviction.
func (t *Tasks) settled(e *entry) bool {
	x := e.x
	if x.Stuck || x.Role == RoleSaga && e.state == shard.StateFailed {
		return false
	}
	if x.Role != RoleVerify && x.Role != RoleRollback {
		return true
	}
	_, of := t.find(x.Of) // a hook must stay retryable while its task needs it
	return of == nil || of.state.Terminal() && (of.x == nil || !of.x.Stuck)
}

// encodeGone deletes the rows of an evicted task.
func (t *Tasks) encodeGone(e *entry) {
	for _, row := range []struct {
		flag   entryFlags
		prefix byte
	}{{flagOpenRow, prefixOpen}, {flagEndedRow, prefixEnded}} {
		if e.flags&row.flag != 0 {
			t.rows.deletes = append(t.rows.deletes, appendRowKey(nil, row.prefix, (*[16]byte)(&e.id)))
		}
	}
	e.flags &^= flagOpenRow | flagEndedRow
	e.listed = 0
}

// evicted reports whether the entry was evicted and only awaits the next checkpoint.
func (e *entry) evicted() bool { return e.flags&flagEvicted != 0 }

// A pruned task or an evicted exactly_once task leaves a tombstone, so that its idempotency key still
// deduplicates and the effect is not repeated. Tombstones are read from the checkpoint.
// Their only memory cost is an entry in the Bloom filter of keys.
//
//	't' task ID   fingerprint 32 bytes, then the task's row without payloads
//	'u' key hash  task ID
const (
	prefixTombstone    = 't'
	prefixTombstoneKey = 'u'
)

// Tombstone is the record kept for a pruned task or an evicted exactly_once task.
type Tombstone struct {
	Task                 // without payloads and without the text of its key
	Fingerprint [32]byte // see [EvictedEffect]
}

// pendingRow is a tombstone row that the checkpoint may not have yet.
type pendingRow struct {
	value  []byte // nil: deleted
	freeze uint32 // Tasks.freeze when it was written
}

func (t *Tasks) putTombstoneRow(prefix byte, name [16]byte, value []byte) {
	if t.pending == nil {
		t.pending = map[extra]pendingRow{}
	}
	x := extra{prefix: prefix, name: name}
	t.pending[x], t.extras = pendingRow{value, t.freeze}, append(t.extras, x)
	t.changes = wire.HashBytes(wire.HashBytes(t.changes, name[:]), value)
}

// thawTombstones drops the pending rows that the last Freeze covered.
func (t *Tasks) thawTombstones() {
	maps.DeleteFunc(t.pending, func(_ extra, r pendingRow) bool { return r.freeze != t.freeze })
	if len(t.pending) == 0 {
		t.pending = nil
	}
}

func (t *Tasks) tombstoneRow(prefix byte, name [16]byte) (value []byte, found bool, err error) {
	if r, ok := t.pending[extra{prefix: prefix, name: name}]; ok {
		return r.value, r.value != nil, nil
	}
	if t.freeze == 1 && t.restoredMillis == 0 { // no finished task has reached a checkpoint
		return nil, false, nil
	}
	return t.cold.Get(appendRowKey(nil, prefix, &name))
}

// Tombstone returns the tombstone of a task, if it has one.
func (t *Tasks) Tombstone(id shard.TaskID) (Tombstone, bool, error) {
	var w row
	fingerprint, ok, err := t.readTombstone(id, &w)
	if !ok {
		return Tombstone{}, false, err
	}
	return Tombstone{w.task(), fingerprint}, true, nil
}

func (t *Tasks) readTombstone(id shard.TaskID, w *row) (fingerprint [32]byte, found bool, err error) {
	b, found, err := t.tombstoneRow(prefixTombstone, id)
	if err == nil && found {
		err = w.decode(id, b[copy(fingerprint[:], b):])
	}
	return fingerprint, found && err == nil, wrapCold(t.shard, err)
}

// findTombstone returns a tombstone as a read-only entry, or nil.
func (t *Tasks) findTombstone(id shard.TaskID) *entry {
	var w row
	_, ok, err := t.readTombstone(id, &w)
	if err != nil {
		panic(err.Error())
	}
	if !ok {
		return nil
	}
	return new(w.entry(t.names))
}

func (t *Tasks) findTombstoneByKey(key *[16]byte) *entry {
	b, ok, err := t.tombstoneRow(prefixTombstoneKey, *key)
	if err == nil && !ok {
		return nil
	}
	if err == nil && len(b) == len(shard.TaskID{}) {
		if e := t.findTombstone(shard.TaskID(b)); e != nil {
			return e
		}
	}
	panic(fmt.Sprintf("ledger: shard %d: reading the tombstone of a key: %v", t.shard, cmp.Or(err, wire.ErrMalformed)))
}

// addTombstone writes the tombstone of a task that is being evicted.
func (t *Tasks) addTombstone(e *entry, fingerprint [32]byte) {
	t.rowCounts.byPrefix[prefixTombstone]++
	t.putTombstone(e, fingerprint)
}

// putTombstone writes or replaces a tombstone.
func (t *Tasks) putTombstone(e *entry, fingerprint [32]byte) {
	s, err := decodeSpec(e.spec)
	if err != nil {
		panic("ledger: invariant: task " + e.id.String() + " in memory: " + err.Error())
	}
	var terms Terms
	if e.x != nil {
		terms = e.x.Terms
	}
	provenance := t.provenanceOfTombstone(s.Provenance)
	StripPayloads(&s, &terms)
	s.Provenance = provenance
	kept := *e
	if e.steps != nil && e.steps.run != nil { // without the text of its key
		kept.steps = new(*e.steps)
		kept.steps.run = nil
	}
	if e.trimmed() != nil {
		fingerprint = *e.trimmed() // the proposer may have read the task while it was trimmed
		kept.steps = nil           // the tombstone has the fingerprint, and is marked only if it is pruned
		if r := e.recovery(); r.UndoCause != 0 || r.sharing != (sharing{}) {
			kept.steps = &stepSet{recovery: &r}
		}
		if t.journal.Rules >= shard.Format6 {
			kept.steps = e.stepsForCallers()
		}
	}
	kept.spec, kept.result, kept.stored, kept.err, kept.x = s.Append(nil), nil, nil, "", &Txn{Terms: terms}
	kept.cause = 0
	kept.patch = nil
	t.putTombstoneRow(prefixTombstone, e.id, kept.appendRow(fingerprint[:]))
	if e.key != ([16]byte{}) {
		t.putTombstoneRow(prefixTombstoneKey, e.key, wire.Clone(e.id[:]))
		t.renewal.noteKey(&e.key)
	}
}

// stepsForCallers returns the part of a task's step state that its callers' rollbacks need, or nil. It has no payload.
func (e *entry) stepsForCallers() *stepSet {
	if e.steps == nil {
		return nil
	}
	x := &stepSet{path: e.steps.path, parents: e.steps.parents}
	if r := e.recovery(); r.UndoCause != 0 || r.sharing != (sharing{}) {
		x.recovery = &Recovery{Undos: r.Undos, Rollbacks: r.Rollbacks, UndoCause: r.UndoCause, Undone: r.Undone, sharing: r.sharing}
	}
	return x
}

// StripPayloads clears the parts of a request that a [Tombstone] does not keep.
func StripPayloads(s *Spec, m *Terms) {
	s.Input, s.Context, s.Rollback, s.Verify, s.Approval, s.Compliance = nil, nil, nil, nil, nil, nil
	s.Key, s.Description, s.SubmittedBy, s.Provenance = "", "", "", nil
	m.Verify, m.Rollback, m.Snapshot, m.Gate, m.Allowed, m.Verifier = Hook{}, Hook{}, nil, nil, nil, ""
	m.Limit, m.Salt = m.Limit.withoutKey(), [16]byte{}
}

// ExpiredTombstones returns the tombstones of tasks that finished before a time, up to the limit of
// one [ExpireTombstones]. It examines a bounded number with IDs above after. next is the cursor for
// the next call, or zero at the end.
func (t *Tasks) ExpiredTombstones(beforeMillis int64, after shard.TaskID) (expired []shard.TaskID, next shard.TaskID, err error) {
	var ids []shard.TaskID // a task created after beforeMillis did not end before it
	var bad error
	_, to := prefixRange(prefixTombstone)
	err = t.cold.Scan(append(appendRowKey(nil, prefixTombstone, (*[16]byte)(&after)), 0), to, func(key, _ []byte) bool {
		if bad = checkRowKey(key); bad != nil || shard.TaskID(key[1:]).Millis() >= beforeMillis {
			return false
		}
		ids = append(ids, shard.TaskID(key[1:]))
		return len(ids) < maxEvict
	})
	if err = cmp.Or(err, bad); err != nil {
		return nil, shard.TaskID{}, wrapCold(t.shard, err)
	}
	for _, x := range t.extras { // not in the checkpoint yet
		if id := shard.TaskID(x.name); x.prefix == prefixTombstone && id.Compare(after) > 0 && id.Millis() < beforeMillis && t.pending[x].value != nil {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, shard.TaskID.Compare)
	if ids = slices.Compact(ids); len(ids) >= maxEvict {
		ids, next = ids[:maxEvict], ids[maxEvict-1]
	}
	var w row
	for _, id := range ids {
		_, ok, err := t.readTombstone(id, &w)
		if err != nil {
			return nil, shard.TaskID{}, err
		}
		if ok && w.e.completed < beforeMillis {
			expired = append(expired, id)
		}
	}
	return expired, next, nil
}

// EvictEffects is [EvictSettled] for exactly_once tasks: each leaves a [Tombstone].
type EvictEffects struct {
	BeforeMillis int64
	Effects      []EvictedEffect // at most 1,024
}

// EvictedEffect is one task of an [EvictEffects].
type EvictedEffect struct {
	ID shard.TaskID
	// Fingerprint lets a node recognize an equivalent request once the payloads are gone.
	// It is opaque to the ledger.
	Fingerprint [32]byte
}

// plain returns the command without its fingerprints.
func (c *EvictEffects) plain() *Evict {
	all := &Evict{BeforeMillis: c.BeforeMillis}
	for i := range c.Effects {
		all.IDs = append(all.IDs, c.Effects[i].ID)
	}
	return all
}

func (t *Tasks) evictEffects(c *EvictEffects) shard.Outcome {
	return t.evictEach(c.plain(), true, func(k int, e *entry) {
		if e.x != nil && e.key != ([16]byte{}) {
			t.addTombstone(e, c.Effects[k].Fingerprint)
		}
	})
}

// ExpireTombstones deletes the tombstones of tasks that ended before BeforeMillis. Their
// idempotency keys can then be used again.
type ExpireTombstones struct {
	BeforeMillis int64
	IDs          []shard.TaskID // at most 1,024
}

func (t *Tasks) expireTombstones(c *ExpireTombstones) shard.Outcome {
	if len(c.IDs) > maxEvict {
		return shard.Outcome{Code: shard.Invalid, Detail: fmt.Sprintf("%d tombstones exceed the limit of %d", len(c.IDs), maxEvict)}
	}
	n := 0
	for _, id := range c.IDs {
		if e := t.findTombstone(id); e != nil && e.completed < c.BeforeMillis {
			t.deleteTombstone(e)
			n++
		}
	}
	if n == 0 {
		return shard.Outcome{Replayed: true}
	}
	t.journal.Write(&shard.Record{Verb: shard.VerbEvict, Index: t.index, TimeMillis: t.now, Detail: fmt.Sprintf("%d keys of effects that ended before %d", n, c.BeforeMillis)})
	return shard.Outcome{}
}

func (t *Tasks) deleteTombstone(e *entry) {
	t.rowCounts.byPrefix[prefixTombstone]--
	t.putTombstoneRow(prefixTombstone, e.id, nil)
	if e.key != ([16]byte{}) {
		t.putTombstoneRow(prefixTombstoneKey, e.key, nil)
	}
	t.store.payloads.freedBytes += deletedRowBytes
	if e.ended == endPruned {
		t.evictReceipts(e.id)
		t.countEarlyDeletions(EarlyDeletions{Tombstones: -1})
	}
}
