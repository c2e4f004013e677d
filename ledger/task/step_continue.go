package task

import (
	"slices"
	"strconv"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Continue ends a lease without using an attempt, deletes the task's steps and checkpoint, and makes it ready with a
// new input. Unread signals stay, and are numbered from 1 again. Since format 4.
type Continue struct {
	Claim
	Input []byte
	Notes StepNotes
}

func (t *Tasks) continueTask(c *Continue) shard.Outcome {
	i, e, o := t.checkStepClaim(&c.Claim, shard.VerbSuspend, endReleased)
	switch {
	case e == nil:
		return o
	case e.guarantee == shard.ExactlyOnce || e.x != nil && (e.x.Role != 0 || e.x.Terms.Self || e.x.Terms.Approvers > 0 || e.x.Terms.Rollback.Declared()):
		return e.rejectStep(shard.Invalid, "an effect, a declared action, a hook or a task with approvers or a rollback cannot continue; run the loop in a child task")
	case e.steps != nil && len(e.steps.lost) > 0: // it must create its lost children first
		return t.suspend(&Suspend{Claim: c.Claim})
	case t.awaitsDetachedID(e):
		return e.rejectStep(shard.InProgress, "a detached child is still being created")
	}
	x := e.stepSet()
	t.applyNotes(i, e, &c.Notes)
	t.noteAuthor(e, c.Agent)
	h := x.historyForUpdate()
	h.KeyPath = ChildPath(e.id, x.summary(), "") // no step has this name, so every effect gets a new key
	if e.openRun() {
		t.runContinues(e, c.Input)
	}
	t.restartSteps(i, e)
	x.leaveBlocks()
	h.Continuations++
	h.Revision = 0
	h.ContinuedMillis, h.Rewrites = t.now, 0
	x.rewinds++
	t.leaveLostHistory(e)

	if e.x != nil {
		e.x.Saved = Saved{}
	}
	e.progressed(c.Epoch)
	e.agent, e.epoch, e.ended, e.notBefore = c.Agent, c.Epoch, endReleased, 0
	e.clearError()
	t.replaceInput(e, c.Input)
	t.rec = shard.Record{Verb: shard.VerbSuspend, Agent: c.Agent, Actor: c.Node, Epoch: c.Epoch, Detail: "to continue with a new input", ResultDigest: wire.Digest(c.Input)}
	first := len(t.events)
	t.failed(i, e, t.waitingState(e), true)
	t.events[first].Said = SaidReleased
	return e.outcome(shard.OK, false)
}

// awaitsDetachedID reports whether a detached child has yet to report. It would be released if its step were gone by then.
func (t *Tasks) awaitsDetachedID(e *entry) bool {
	return e.steps != nil && slices.ContainsFunc(e.steps.open, func(o openStep) bool {
		s := mustRead(t.stepRows.at(e, o.seq))
		return s.Detached && s.Child.IsZero()
	})
}

// leaveLostHistory notes the earliest time at which a lost history can have reached a continuation.
func (t *Tasks) leaveLostHistory(e *entry) {
	if !t.inLostHistory(e) {
		e.steps.earliest = t.now
	}
	if t.restoredAt != 0 { // otherwise the doubt comes from another shard, and its end is unknown
		e.steps.history.reachedMillis = t.earliest(e)
	}
}

func (t *Tasks) replaceInput(e *entry, input []byte) {
	s := mustRead(decodeSpec(e.spec))
	s.Input = input
	t.slab.setSpec(e, s.Append(nil))
	t.dropField(e, slotInput)
	t.storeSpecFields(e)
}

// restartSteps deletes all steps but the unread signals and the published values, and releases the open children.
func (t *Tasks) restartSteps(i uint32, e *entry) {
	var unread []*Step
	t.stepRows.each(e, func(s *Step) {
		if s.Name == publishedName {
			return
		}
		if s.fromCallback() {
			t.discardCallbackSignal(e, s)
			return
		}
		if s.Unread && s.State == StepDone {
			unread = append(unread, s)
			t.unlinkStep(e, s)
			return
		}
		if _, isMessage := s.messageID(); s.key != "" && !(isMessage && e.keyed()) {
			t.rememberSignal(e, s)
		}
		t.releaseChild(e, s)
		t.deleteStep(e, s)
	})
	e.steps.seq++ // readers see a change, and the task counts as having steps
	e.steps.history.base = e.steps.seq
	t.noteStepChange(e.id)
	if s := t.stepRows.named(e, publishedName); s != nil {
		t.publishStep(i, e, s)
	}
	for _, s := range unread {
		name := s.signalName()
		next, n := t.nextSignal(e, name)
		s.Name, s.Seq, s.Mismatched = next.Name, 0, false
		t.publishStep(i, e, s)
		t.indexSignal(e, s, n)
	}
}

// RememberedSignals is how many signals from before a continuation are still deduplicated by their keys.
const RememberedSignals = 1024

// rememberSignal keeps the key of a signal whose step is deleted, in a ring of index entries.
func (t *Tasks) rememberSignal(e *entry, s *Step) {
	h, key := e.steps.history, signalKey(s.signalName(), s.key)
	place := t.forgetSignal(e, h.signalKeys%RememberedSignals)
	h.signalKeys++
	t.stepRows.writeIndex(e, indexReadSignal, key, s.valueChecksum()|1)
	row := indexKey(e.id, indexReadSignal, key)
	t.store.put(place, row[:])
}

// forgetSignal empties a place in the ring, and returns the key of its row.
func (t *Tasks) forgetSignal(e *entry, n uint32) payloadKey {
	place := indexKey(e.id, indexSignalRing, strconv.FormatUint(uint64(n), 10))
	if row := mustRead(t.store.get(place)); len(row) == len(place) {
		t.store.put(payloadKey(row), nil)
		t.store.put(place, nil)
	}
	return place
}

func (t *Tasks) forgetSignals(e *entry) {
	for n := range min(e.steps.past().signalKeys, RememberedSignals) {
		t.forgetSignal(e, n)
	}
}

func (s *Step) valueChecksum() uint32 {
	if s.stored.ref.size > 0 {
		return s.stored.ref.sum
	}
	return checksum(s.Value)
}

// repeatsReadSignal returns the outcome of a signal that the task had read before it continued.
func (t *Tasks) repeatsReadSignal(e *entry, c *Signal) (o shard.Outcome, repeats bool) {
	if e.steps.past().signalKeys == 0 {
		return o, false
	}
	sum := mustRead(t.stepRows.readIndex(e, indexReadSignal, signalKey(c.Name, c.Key)))
	o = e.outcome(shard.OK, true)
	if sum != checksum(c.Value)|1 {
		o = e.outcome(shard.KeyReused, false)
	}
	o.Detail = c.Name + "#0"
	return o, sum != 0
}
