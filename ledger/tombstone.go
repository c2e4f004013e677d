package ledger

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// An evicted exactly_once task leaves a tombstone, so that its idempotency key still
// deduplicates and the effect is not repeated. Tombstones are read from the checkpoint.
// Their only memory cost is an entry in the Bloom filter of keys.
//
//	't' task ID   fingerprint 32 bytes, then the task's row without payloads
//	'u' key hash  task ID
const (
	prefixTombstone    = 't'
	prefixTombstoneKey = 'u'
)

// Tombstone is the record kept for an evicted exactly_once task.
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
	t.changes = hashBytes(hashBytes(t.changes, name[:]), value)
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
func (t *Tasks) Tombstone(id TaskID) (Tombstone, bool, error) {
	var w row
	fingerprint, ok, err := t.readTombstone(id, &w)
	if !ok {
		return Tombstone{}, false, err
	}
	return Tombstone{w.task(), fingerprint}, true, nil
}

func (t *Tasks) readTombstone(id TaskID, w *row) (fingerprint [32]byte, found bool, err error) {
	b, found, err := t.tombstoneRow(prefixTombstone, id)
	if err == nil && found {
		err = w.decode(id, b[copy(fingerprint[:], b):])
	}
	return fingerprint, found && err == nil, wrapCold(t.shard, err)
}

// findTombstone returns a tombstone as a read-only entry, or nil.
func (t *Tasks) findTombstone(id TaskID) *entry {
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
	if err == nil && len(b) == len(TaskID{}) {
		if e := t.findTombstone(TaskID(b)); e != nil {
			return e
		}
	}
	panic(fmt.Sprintf("ledger: shard %d: reading the tombstone of a key: %v", t.shard, cmp.Or(err, ErrMalformed)))
}

// putTombstone writes the tombstone of a task that is being evicted.
func (t *Tasks) putTombstone(e *entry, fingerprint [32]byte) {
	s, err := decodeSpec(e.spec)
	if err != nil {
		panic("ledger: invariant: task " + e.id.String() + " in memory: " + err.Error())
	}
	terms := e.x.Terms
	StripPayloads(&s, &terms)
	kept := *e
	kept.spec, kept.result, kept.stored, kept.err, kept.x = s.Append(nil), nil, nil, "", &Txn{Terms: terms}
	t.putTombstoneRow(prefixTombstone, e.id, kept.appendRow(fingerprint[:]))
	t.putTombstoneRow(prefixTombstoneKey, e.key, clone(e.id[:]))
	t.renewal.noteKey(&e.key)
}

// StripPayloads clears the parts of a request that a [Tombstone] does not keep.
func StripPayloads(s *Spec, m *Terms) {
	s.Input, s.Context, s.Rollback, s.Verify, s.Approval, s.Compliance = nil, nil, nil, nil, nil, nil
	s.Key, s.Description, s.SubmittedBy = "", "", ""
	m.Verify, m.Rollback, m.Snapshot, m.Gate, m.Allowed, m.Verifier = Hook{}, Hook{}, nil, nil, nil, ""
	m.Limit, m.Salt = m.Limit.withoutKey(), [16]byte{}
}

// ExpiredTombstones returns the tombstones of tasks that finished before a time, up to the limit of
// one [ExpireTombstones]. It examines a bounded number with IDs above after. next is the cursor for
// the next call, or zero at the end.
func (t *Tasks) ExpiredTombstones(beforeMillis int64, after TaskID) (expired []TaskID, next TaskID, err error) {
	var ids []TaskID // a task created after beforeMillis did not end before it
	var bad error
	_, to := prefixRange(prefixTombstone)
	err = t.cold.Scan(append(appendRowKey(nil, prefixTombstone, (*[16]byte)(&after)), 0), to, func(key, _ []byte) bool {
		if bad = checkRowKey(key); bad != nil || TaskID(key[1:]).Millis() >= beforeMillis {
			return false
		}
		ids = append(ids, TaskID(key[1:]))
		return len(ids) < maxEvict
	})
	if err = cmp.Or(err, bad); err != nil {
		return nil, TaskID{}, wrapCold(t.shard, err)
	}
	for _, x := range t.extras { // not in the checkpoint yet
		if id := TaskID(x.name); x.prefix == prefixTombstone && id.Compare(after) > 0 && id.Millis() < beforeMillis && t.pending[x].value != nil {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, TaskID.Compare)
	if ids = slices.Compact(ids); len(ids) >= maxEvict {
		ids, next = ids[:maxEvict], ids[maxEvict-1]
	}
	var w row
	for _, id := range ids {
		_, ok, err := t.readTombstone(id, &w)
		if err != nil {
			return nil, TaskID{}, err
		}
		if ok && w.e.completed < beforeMillis {
			expired = append(expired, id)
		}
	}
	return expired, next, nil
}
