package task

import (
	"fmt"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A shard that runs out of disk space deletes finished data before its retention ends: [Trim] deletes the inputs and
// steps of tasks, and [Prune] whole tasks. Neither frees an idempotency key, and both mark the task, so that a
// deleted value is never mistaken for an empty one. Since format 4.

// StepResultPruned is the [Step].Code of a child whose key belongs to a completed task that [Prune] has deleted.
const StepResultPruned = "result_pruned"

// minTrimBytes is the size of the smallest value that [Trim] deletes.
const minTrimBytes = 256

// Prune is like [EvictEffects], but for tasks of any guarantee. A task without a key or a stored payload leaves no
// [Tombstone], because that would free almost nothing.
type Prune EvictEffects

// Trim deletes the large input, context and step values of tasks that completed before BeforeMillis. Such a task never
// runs again. Its result and files stay, and so does an input that a rollback may need.
type Trim EvictEffects

func (t *Tasks) prune(c *Prune) shard.Outcome {
	var done EarlyDeletions
	o := t.evictEach((*EvictEffects)(c).plain(), true, func(k int, e *entry) {
		done.Pruned++
		if e.key != ([16]byte{}) || e.stored != nil || e.hasSteps() || e.trimmed() != nil {
			done.Tombstones++
			e.ended = endPruned
			t.addTombstone(e, c.Effects[k].Fingerprint)
		}
	})
	t.countEarlyDeletions(done)
	return o
}

// findPruned is like find, but also returns the tombstone of a pruned task.
func (t *Tasks) findPruned(id shard.TaskID) (uint32, *entry) {
	if i, e := t.find(id); e != nil {
		return i, e
	}
	if e := t.findTombstone(id); e != nil && e.ended == endPruned {
		return 0, e
	}
	return 0, nil
}

// erasePruned removes the digests and the affinity key from a pruned task's tombstone, if there is one.
func (t *Tasks) erasePruned(id shard.TaskID) (fleet string, found bool) {
	_, e := t.findPruned(id)
	if e == nil {
		return "", false
	}
	s := mustRead(decodeSpec(e.spec))
	s.Affinity, s.AffinityWaitMillis = "", 0
	var steps *stepSet
	if t.journal.Rules >= shard.Format6 {
		steps = e.stepsForCallers()
	}
	e.spec, e.request, e.steps = s.Append(nil), shortRequest(&e.request), steps
	t.putTombstone(e, [32]byte{})
	t.eraseReceipts(id)
	return s.Fleet, true
}

// trimmed returns the fingerprint of the task's request if the task was trimmed, and otherwise nil.
func (e *entry) trimmed() *[32]byte {
	if e.steps == nil {
		return nil
	}
	return e.steps.trimmed
}

// keepsInput reports whether a rollback may still need the input. x may be nil.
func (x *Txn) keepsInput() bool { return x != nil && x.Terms.Rollback.Declared() }

// TrimBytes estimates the bytes that [Trim] would delete. The payloads need not be loaded.
func (t *Task) TrimBytes() (n int64) {
	if t.State != shard.StateCompleted || t.Trimmed != nil || t.Erased {
		return 0
	}
	if t.Steps.Bytes >= minTrimBytes*int64(t.Steps.Count) {
		n = t.Steps.Bytes
	}
	for _, s := range []slot{slotInput, slotContext} {
		size := len(*t.field(s))
		if t.unloaded != nil {
			size += int(t.unloaded.refs[s].size)
		}
		if size >= minTrimBytes && !t.Txn.keepsInput() {
			n += int64(size)
		}
	}
	return n
}

func (t *Tasks) trim(c *Trim) shard.Outcome {
	if len(c.Effects) > maxEvict {
		return shard.Outcome{Code: shard.Invalid, Detail: fmt.Sprintf("%d tasks exceed the limit of %d", len(c.Effects), maxEvict)}
	}
	var done EarlyDeletions
	for _, x := range c.Effects {
		i, e := t.find(x.ID)
		if e == nil || e.state != shard.StateCompleted || e.completed >= c.BeforeMillis || e.trimmed() != nil || e.ended == endErased {
			continue
		}
		if i == 0 { // reload from the checkpoint
			i, e = t.keep(e)
		}
		if !e.x.keepsInput() {
			t.trimSpec(e)
		}
		t.stepRows.each(e, func(s *Step) {
			if s.State == StepDone && !s.hidden() && s.Kind != StepFile && s.Kind != StepUndo && s.Kind != StepQuestion && s.ValueBytes() >= minTrimBytes {
				t.store.payloads.freedBytes += int64(len(s.Value))
				t.clearStep(e, s, t.store.payloads.noteErased)
				t.writeStep(i, e, s)
			}
		})
		e.stepSet().trimmed = new(x.Fingerprint)
		t.touch(i, e)
		done.Trimmed++
	}
	if done.Trimmed == 0 {
		return shard.Outcome{Replayed: true}
	}
	t.countEarlyDeletions(done)
	t.journal.Write(&shard.Record{Verb: shard.VerbEvict, Index: t.index, TimeMillis: t.now,
		Detail: fmt.Sprintf("inputs and step values of %d tasks that completed before %d", done.Trimmed, c.BeforeMillis)})
	return shard.Outcome{}
}

// trimSpec deletes the input and the context of an in-memory task, unless they are small.
func (t *Tasks) trimSpec(e *entry) {
	task := Task{Spec: mustRead(decodeSpec(e.spec))}
	for _, s := range []slot{slotInput, slotContext} {
		t.store.payloads.freedBytes += int64(e.stored.ref(s).size)
		t.dropField(e, s)
		if inline := task.field(s); len(*inline) >= minTrimBytes {
			*inline = nil
		}
	}
	before := len(e.spec)
	t.slab.setSpec(e, task.Spec.Append(nil))
	t.store.payloads.freedBytes += int64(before - len(e.spec))
}

// prefixEarlyDeletions, followed by 28 zeros, is the key of the row with a shard's [EarlyDeletions].
const prefixEarlyDeletions = 'P'

// EarlyDeletions counts the tasks of a shard that lost data for lack of disk space.
type EarlyDeletions struct {
	Pruned, Trimmed int64
	Tombstones      int64 // of pruned tasks, and not yet expired
	LastMillis      int64 // ledger time of the latest deletion
}

// EarlyDeletions returns the shard's totals.
func (t *Tasks) EarlyDeletions() (EarlyDeletions, error) {
	b, err := t.store.get(payloadKey{prefixEarlyDeletions})
	if b == nil || err != nil {
		return EarlyDeletions{}, wrapCold(t.shard, err)
	}
	r := wire.NewReader(b)
	x := EarlyDeletions{r.Int(), r.Int(), r.Int(), r.Int()}
	return x, wrapCold(t.shard, r.End())
}

func (t *Tasks) countEarlyDeletions(add EarlyDeletions) {
	if add == (EarlyDeletions{}) {
		return
	}
	x := mustRead(t.EarlyDeletions())
	if add.Pruned+add.Trimmed > 0 {
		x.LastMillis = t.now
	}
	var row []byte
	for _, n := range []int64{x.Pruned + add.Pruned, x.Trimmed + add.Trimmed, x.Tombstones + add.Tombstones, x.LastMillis} {
		row = wire.AppendInt(row, n)
	}
	t.store.put(payloadKey{prefixEarlyDeletions}, row)
}
