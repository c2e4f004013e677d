package task

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// sendStepPrefix starts the name of a step in which an SDK sends a message to a key.
const sendStepPrefix = "!send:"

// KeyedRun ties a task to a key. It is zero for other tasks.
type KeyedRun struct {
	Key    string // empty once the task is erased
	Queued bool   // it was retried, and waits for the key's open run

	OnNewState OnNewState // of its latest retry
	Guarded    bool       // it has restarted after an effect; see keyed_guard.go

	hash    KeyHash // zero for a fork, which never touches the key
	starter KeyMessageID
	open    bool
	applied bool   // its result has become the state, or never will
	owned   uint64 // number of its messages
	read    uint64 // places that it has used in its ring of receipts
	settled uint64 // the messages before this place can no longer return to the mailbox
}

func (run *KeyedRun) append(dst []byte) []byte {
	dst = wire.AppendBool(wire.AppendBool(wire.AppendString(dst, run.Key), run.Queued), run.open)
	dst = append(dst, packFlags(run.applied, run.Guarded)|uint8(run.OnNewState)<<2)
	dst = wire.AppendUint(wire.AppendUint(wire.AppendUint(dst, run.owned), run.read), run.settled)
	return append(append(dst, run.hash[:]...), run.starter[:]...)
}

func readKeyedRun(r *wire.Reader) *KeyedRun {
	run := &KeyedRun{Key: r.Text(), Queued: r.Bool(), open: r.Bool()}
	flags := r.U8()
	run.applied = flags&1 != 0
	run.Guarded = flags&2 != 0
	run.OnNewState = OnNewState(flags >> 2)
	if run.OnNewState > RepeatOnNewState {
		r.Fail("unknown flags of a keyed run")
	}
	run.owned, run.read, run.settled = r.Uint(), r.Uint(), r.Uint()
	r.Fixed(run.hash[:])
	r.Fixed(run.starter[:])
	return run
}

// keyed reports whether the task is a run of a key.
func (e *entry) keyed() bool {
	return e.steps != nil && e.steps.run != nil && e.steps.run.hash != KeyHash{}
}

func (e *entry) openRun() bool   { return e.keyed() && e.steps.run.open }
func (e *entry) queuedRun() bool { return e.keyed() && e.steps.run.Queued }

func (e *entry) keyRef() KeyRef { return KeyRef{e.class.fleet, e.class.capability, e.steps.run.Key} }

func (t *Tasks) keyOf(e *entry) *keyHead { return mustRead(t.keyedRows.head(e.steps.run.hash)) }

func (t *Tasks) inShard(id shard.TaskID) shard.TaskID {
	binary.BigEndian.PutUint16(id[:], uint16(t.shard))
	return id
}

// startNextRun saves a key without an open run, and opens one if there is work. Retried runs have the older messages.
func (t *Tasks) startNextRun(k *keyHead) {
	for len(k.queued) > 0 {
		i, e := t.find(k.queued[0])
		k.queued = k.queued[1:]
		switch {
		case e.state != shard.StateSubmitted: // it is ending
		case e.steps.run.OnNewState == RefuseOnNewState && t.isStale(k, e):
			t.failStaleRun(i, e)
		default:
			former := t.runInput(e)
			t.reopenRun(k, e)
			t.rec = shard.Record{Verb: shard.VerbResume}
			t.move(i, e, t.waitingState(e), false)
			t.rewindStaleRun(i, e, former)
			return
		}
	}
	if len(k.mailbox) > 0 {
		t.createRun(k)
		return
	}
	if k.ttl > 0 {
		k.skipped = mustRead(t.keyedRows.skippedMillis())
		t.keyedRows.setExpiry(k, t.now-k.skipped+k.ttl)
	}
	t.publishKey(k)
}

// createRun opens the run of the oldest message.
func (t *Tasks) createRun(k *keyHead) {
	oldest := &k.mailbox[0]
	m := t.keyedRows.findMessage(k.hash, oldest.id)
	k.open = t.runID(m, oldest)
	oldest.started = true
	t.publishKey(k)
	i, e := t.newRun(k, m, k.open, t.keyedRows.state(k))
	t.takeClasses(e, k.classes, k.salt)
	t.move(i, e, t.waitingState(e), false)
}

// runID returns the ID for the run of a message. It comes with the message, so a history that is repeated after a
// restore derives the same keys for its effects.
func (t *Tasks) runID(m *keyMessage, unread *unreadMessage) shard.TaskID {
	c, _ := decodeRun(m.Task)
	id := t.inShard(c.ID)
	if _, taken := t.find(id); taken != nil || unread.started {
		return t.hookID(id, 0)
	}
	return id
}

// newRun creates the task of a message, and prepares its record. The caller moves it to its first state.
func (t *Tasks) newRun(k *keyHead, m *keyMessage, id shard.TaskID, input []byte) (uint32, *entry) {
	c, declared := decodeRun(m.Task)
	s := &c.Spec
	s.Input = input
	k.giveCustomer(s)
	spec := s.Append(nil)
	var v specView
	v.read(new(wire.NewReader(spec)))
	i, e := t.keep(&entry{id: id, request: DeclareHash(s, &c.Terms), class: t.names.class(v.fleet, v.action, v.target), spec: spec,
		created: t.now, deadline: v.deadline, notBefore: v.notBefore, leaseMs: v.lease, priority: v.priority, guarantee: v.guarantee,
		flags: v.related(), steps: &stepSet{run: &KeyedRun{Key: k.Key, hash: k.hash, starter: m.MessageID(), open: true}}})
	if m.format9 { // the message has the run's ID, which a lost history may have used under an earlier format
		e.flags |= flagFormat9
	}
	if m.millis <= t.restoredAt {
		e.steps.restored = true
		e.steps.earliest = m.millis
	}
	t.storeSpecFields(e)
	t.rec = shard.Record{Verb: shard.VerbSubmit, Actor: s.SubmittedBy, RequestDigest: e.request}
	if declared {
		e.x = &Txn{Terms: c.Terms}
		t.rec.Verb = shard.VerbDeclare
		t.rec.Detail = wire.Cut(c.Terms.Rule, wire.MaxDetailBytes)
	}
	return i, e
}

// admitRun returns the state that a run takes in place of to. One that has ended can only go on as its key's open run.
func (t *Tasks) admitRun(e *entry, to shard.State) shard.State {
	run := e.steps.run
	waits := to == shard.StateReady || to == shard.StateSubmitted || to == shard.StateAwaitingApproval
	if run.open || !waits {
		return to
	}
	if run.Queued {
		return shard.StateSubmitted
	}
	k := t.keyOf(e)
	t.useKey(k, e.keyRef(), e.customer())
	if k.open.IsZero() {
		t.reopenRun(k, e)
		return to
	}
	run.Queued = true
	k.queued = append(k.queued, e.id)
	t.publishKey(k)
	return shard.StateSubmitted
}

// reopenRun makes a retried run the open one, with the current state unless it must keep its own.
func (t *Tasks) reopenRun(k *keyHead, e *entry) {
	run := e.steps.run
	run.open = true
	run.Queued = false
	k.open = e.id
	t.publishKey(k)
	t.takeClasses(e, k.classes, k.salt)
	if !t.isStale(k, e) {
		return
	}
	if run.OnNewState.keepsInput() {
		run.applied = true
		return
	}
	t.replaceInput(e, t.keyedRows.state(k))
	e.recoveryForUpdate().CodeSince = e.steps.seq // the arguments of its steps may contain the former state
}

// runInput returns a copy of the state that a run was given, or nil for another task.
func (t *Tasks) runInput(e *entry) []byte {
	if !e.keyed() {
		return nil
	}
	return wire.Clone(t.field(e, slotInput, mustRead(decodeSpec(e.spec)).Input))
}

// rewindStaleRun restarts a retried run from its first step if its input is no longer former. Its saved steps would
// otherwise overwrite the newer state. The messages that it has received and sent stay, like its effects.
func (t *Tasks) rewindStaleRun(i uint32, e *entry, former []byte) {
	if bytes.Equal(former, t.runInput(e)) {
		return
	}
	w := newRewind(mustRead(t.stepRows.visible(e)), e, rewindWorkflow)
	w.from = 1
	for _, s := range w.steps {
		isMessage := s.Kind == StepSignal || s.sendsMessage()
		w.dropped[s] = !isMessage && !s.Unreached
	}
	if e.x != nil {
		e.x.Saved = Saved{}
	}
	t.applyRewind(i, e, w)
	t.guardRun(i, e)
}

// runFinished passes a key on from a run that has reached a final state.
func (t *Tasks) runFinished(i uint32, e *entry) {
	run := e.steps.run
	if !run.open && !run.Queued {
		return
	}
	k := t.keyOf(e)
	t.touch(i, e)
	if run.Queued {
		run.Queued = false
		k.queued = slices.DeleteFunc(k.queued, func(id shard.TaskID) bool { return id == e.id })
		t.publishKey(k)
		return
	}
	t.returnUnread(k, e)
	if run.owned == 0 && len(k.mailbox) > 0 { // otherwise a handler that reads nothing would run forever
		t.takeMessage(k, 0, i, e)
	}
	t.settleMessages(e)
	if e.state == shard.StateCompleted && !run.applied {
		t.saveState(k, e, t.resultOf(e))
		run.applied = true
	}
	run.open = false
	k.open = shard.TaskID{}
	k.last = e.id
	t.startNextRun(k)
}

// runContinues saves the next input of an open run as the state, because the run is about to forget its messages.
func (t *Tasks) runContinues(e *entry, input []byte) {
	e.steps.run.Guarded = false
	k := t.keyOf(e)
	t.returnUnread(k, e)
	t.settleMessages(e)
	if !e.steps.run.applied {
		t.saveState(k, e, input)
	}
	t.publishKey(k)
}

// eraseRun removes the key's text from a finished run, and the checksums from its receipts.
func (t *Tasks) eraseRun(e *entry) {
	e.steps.run.Key = ""
	t.eraseReceipts(e.id)
}
