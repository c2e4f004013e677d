package task

import (
	"crypto/sha256"
	"maps"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// storedIndex holds the size of each fleet's tasks in a shard, finished or not. No command depends on it.
// Since format 4, the checkpoint's metadata ends with the totals. If it lacks them, Restore counts the task rows.
type storedIndex struct {
	byFleet map[string]int64 // without zeros, and without pending
	fleet   string           // of the latest change; consecutive commands mostly share a fleet
	pending int64            // bytes of fleet that byFleet lacks
	known   bool             // the totals include all rows of the checkpoint
}

// maxSavedFleets limits the totals in a checkpoint's metadata. A shard with more fleets saves none.
const maxSavedFleets = 1 << 10

// storedBytes returns the uncompressed size of the data that callers have stored in a task.
func (e *entry) storedBytes() int64 {
	n := e.specBytes() + len(e.result) + int(e.stored.ref(slotResult).size) + len(e.err)
	if x := e.x; x != nil {
		n += len(x.Saved.State) + len(x.Snapshot) + len(x.Terms.Snapshot) + len(x.Terms.Gate) + len(x.Terms.Verify.Input) + len(x.Terms.Rollback.Input)
		for i := range x.Handoffs {
			n += len(x.Handoffs[i].Pack)
		}
	}
	if e.steps != nil {
		return int64(n) + e.steps.bytes + e.steps.fileBytes
	}
	return int64(n)
}

// update counts the change in a task's size.
func (x *storedIndex) update(e *entry) {
	if size := e.storedBytes(); size != e.counted {
		x.add(e.class.fleet, size-e.counted)
		e.counted = size
	}
}

func (x *storedIndex) add(fleet string, bytes int64) {
	if fleet != x.fleet {
		x.addPending(x.byFleet)
		x.fleet, x.pending = fleet, 0
	}
	x.pending += bytes
}

func (x *storedIndex) addPending(totals map[string]int64) {
	totals[x.fleet] += x.pending
	if totals[x.fleet] == 0 {
		delete(totals, x.fleet)
	}
}

func (x *storedIndex) reset() { *x = storedIndex{byFleet: map[string]int64{}, known: true} }

// StoredBytes returns the size of each fleet's tasks, finished or not. It includes [Tasks.StepBytes].
func (t *Tasks) StoredBytes() map[string]int64 {
	totals := maps.Clone(t.stored.byFleet)
	t.stored.addPending(totals)
	return totals
}

func (t *Tasks) appendStored(meta []byte) []byte {
	if t.journal.Rules < shard.Format4 || !t.stored.known {
		return meta
	}
	totals := t.StoredBytes()
	if len(totals) > maxSavedFleets {
		return meta
	}
	meta = wire.AppendUint(meta, uint64(len(totals)))
	for _, fleet := range slices.Sorted(maps.Keys(totals)) {
		meta = wire.AppendInt(wire.AppendString(meta, fleet), totals[fleet])
	}
	return meta
}

func (t *Tasks) readStored(meta *wire.Reader) {
	t.stored.known = t.journal.Rules >= shard.Format4 && len(meta.Rest()) > 0
	if t.stored.known {
		for range meta.Count(2) {
			t.stored.add(meta.Str(), meta.Int())
		}
	}
}

// countStored computes the totals from the checkpoint's rows. An unreadable row must not keep the shard from
// starting, so it only leaves the totals too low until the next Restore.
func (t *Tasks) countStored() {
	var w row
	known := true
	for _, prefix := range []byte{prefixOpen, prefixEnded} {
		from, to := prefixRange(prefix)
		err := t.cold.Scan(from, to, func(_, value []byte) bool {
			if w.decode(shard.TaskID{}, value) == nil {
				t.stored.add(t.names.Intern(w.v.fleet), w.e.storedBytes()+int64(len(w.err)))
			} else {
				known = false
			}
			return true
		})
		known = known && err == nil
	}
	t.stored.known = t.countStoredKeys() && known
}

// prefixStepBytes starts the row with the total size of a fleet's step values and files in this shard, for its quota.
// The key continues with a hash of the fleet's name. No command depends on the row.
const prefixStepBytes = 'F'

func stepBytesKey(fleet string) (k payloadKey) {
	h := sha256.Sum256([]byte(fleet))
	k[0] = prefixStepBytes
	copy(k[1:], h[:])
	return k
}

// StepBytes returns the size of the step values and files of a fleet's tasks, finished or not.
func (t *Tasks) StepBytes(fleet string) (int64, error) {
	b, err := t.store.get(stepBytesKey(fleet))
	if b == nil || err != nil {
		return 0, wrapCold(t.shard, err)
	}
	r := wire.NewReader(b)
	n := r.Int()
	return n, wrapCold(t.shard, r.End())
}

// countStepBytes adds to the size of a task's values and files, and to its fleet's total.
func (t *Tasks) countStepBytes(e *entry, values, files int64) {
	e.steps.bytes += values
	e.steps.fileBytes += files
	if values+files == 0 {
		return
	}
	var row []byte
	if total := mustRead(t.StepBytes(e.class.fleet)) + values + files; total != 0 {
		row = wire.AppendInt(nil, total)
	}
	t.store.put(stepBytesKey(e.class.fleet), row)
}
