package task

import (
	"cmp"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A task that a lost history can have run may also have submitted tasks, declared actions and sent keyed messages
// there. Since format 8, they inherit its doubt as detached children do. No Spawn connects them, so the creator's
// [Task].ReachedMillis travels in their provenance. A creator whose ID predates the loss need not report anything, and
// may have been evicted or lost.

// reachedIn returns the ReachedMillis of an encoded provenance, without allocating.
func reachedIn(b []byte) int64 {
	r := wire.NewReader(b)
	if !skipToClasses(&r) {
		return 0
	}
	skipStrings(&r)
	if len(r.Rest()) <= len(shard.TaskID{}) {
		return 0
	}
	r.At += len(shard.TaskID{})
	r.View() // ResultClass
	if len(r.Rest()) > 0 {
		r.View() // Original
	}
	if len(r.Rest()) == 0 {
		return 0
	}
	return r.Int()
}

// originsMark records a loss under format 8. An upgrade must not put the work that survived an earlier loss in doubt.
var originsMark = capabilityMark("", "origins") // a capability has a colon

// startTrackingOrigins follows a loss in this shard or another. The mark is part of the [Fence], so added shards inherit it.
func (t *Tasks) startTrackingOrigins() {
	if t.journal.Rules >= shard.Format8 {
		t.addFence(&Fence{LostKeys: [][16]byte{originsMark}})
		t.saveFence()
	}
}

// tracksOrigins reports whether the cluster has lost history under format 8, so that doubts follow a task's creator.
func (t *Tasks) tracksOrigins() bool {
	return t.restoredAt != 0 && t.journal.Rules >= shard.Format8 && t.lostKeys[originsMark]
}

// lostCreation returns the earliest time at which a lost history can have created a task, or 0 if it cannot have.
func (t *Tasks) lostCreation(provenance []byte, parent shard.TaskID) int64 {
	if !t.tracksOrigins() {
		return 0
	}
	reached := reachedIn(provenance)
	if reached != 0 && reached <= t.restoredAt {
		return reached
	}
	if creator := createdIn(provenance); reached == 0 && t.predatesLoss(creator) {
		return creator.Millis()
	}
	if t.predatesLoss(parent) {
		return parent.Millis()
	}
	return 0
}

// lostStart returns the earliest time at which a lost history can have started a task that a holder has created, or 0 if
// it cannot have created the task. A step's child has its doubt from the Spawn instead.
func (t *Tasks) lostStart(e *entry) int64 {
	if !t.tracksOrigins() || e.steps != nil && e.steps.path != nil {
		return 0
	}
	var v specView
	v.readScheduling(new(wire.NewReader(e.spec)))
	created := t.lostCreation(v.provenance, v.parent)
	if created == 0 {
		return 0
	}
	return created + max(v.notBefore-e.created, 0)
}

// earliest returns the earliest time at which a lost history can have reached the task's current step.
func (t *Tasks) earliest(e *entry) int64 {
	if e.steps != nil && e.steps.earliest != 0 {
		return e.steps.earliest
	}
	if e.created <= t.restoredAt {
		return e.created
	}
	return cmp.Or(t.lostStart(e), e.created)
}

// reachedMillis returns [Task].ReachedMillis.
func (t *Tasks) reachedMillis(e *entry) int64 {
	if !t.tracksOrigins() {
		return 0
	}
	earliest := t.earliest(e)
	if t.matchesMark(e) {
		earliest = min(earliest, t.restoredAt)
	}
	switch restored := t.predatesLoss(e.id); {
	case restored && earliest > t.restoredAt, !restored && t.inLostHistory(e):
		return earliest
	}
	return 0
}

// inheritSendersDoubt puts a keyed run in doubt if a lost history can have sent the message that joins it.
func (t *Tasks) inheritSendersDoubt(run *entry, sent *Spec) {
	created := t.lostCreation(sent.Provenance, sent.Parent)
	if created == 0 {
		return
	}
	run.steps.earliest = min(t.earliest(run), created)
	run.steps.restored = true
	if run.steps.past().reachedMillis != 0 {
		run.steps.historyForUpdate().reachedMillis = 0
	}
}
