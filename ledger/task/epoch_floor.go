package task

import (
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// lazyFloor raises the epochs of the waiting tasks after a loss of history without rewriting their rows, which would
// bring the whole backlog into memory. Entries and stubs are raised at once, and a row whenever it is read. A task that
// is created or changes its state later has a later update time, so it is not covered. Since format 4.
type lazyFloor struct {
	epoch  uint64
	millis int64 // ledger time of the loss
}

var lazyFloorKey = payloadKey{prefixRestored, 1}

// raise applies the floor to a task that it covers. Effects are not covered, because a loss also changes their state.
func (f lazyFloor) raise(e *entry) {
	if e.epoch < f.epoch && e.updated < f.millis && e.waits() && e.guarantee != shard.ExactlyOnce {
		e.epoch = f.epoch
	}
}

// raiseLazily sets the floor and raises the stubs that it covers. The caller raises the entries.
func (t *Tasks) raiseLazily(epoch uint64) {
	if t.journal.Rules < shard.Format4 || epoch < t.lazyFloor.epoch {
		return
	}
	t.lazyFloor = lazyFloor{epoch, t.now}
	t.store.put(lazyFloorKey, wire.AppendInt(wire.AppendUint(nil, epoch), t.now))
	t.stubRows.deleteRanges(0, len(t.stubRows.ranges))
	if t.stubs.updated >= t.now { // some stub is not covered, and only its row can tell
		return
	}
	for w := t.stubs.from(shard.TaskID{}); w.peek() != nil; w.next() {
		if b := w.peek().Unpack(); b.Epoch < epoch && b.Guarantee != shard.ExactlyOnce {
			b.Epoch = epoch
			t.stubs.runForUpdate(w.run)[w.at].PackedBrief, _ = t.stubs.packer.Pack(b)
		}
	}
}

func (t *Tasks) loadLazyFloor() error {
	b, err := t.store.get(lazyFloorKey)
	if b == nil || err != nil {
		return err
	}
	r := wire.NewReader(b)
	t.lazyFloor = lazyFloor{r.Uint(), r.Int()}
	return r.End()
}

// raiseEpoch raises a task's epoch to floor. A task that is being retried still counts as finished, so its epoch is part
// of endedSum. Before format 9, the sum keeps a remainder of the old epoch, which is the same on every replica.
func (t *Tasks) raiseEpoch(e *entry, floor uint64) {
	before := e.sum()
	e.epoch = max(e.epoch, floor)
	if e.state.Terminal() && t.journal.Rules >= shard.Format9 {
		t.endedSum += e.sum() - before
	}
}
