package task

import (
	"errors"

	"github.com/quorate/quorate/ledger/shard"
)

// MaxForkBytes limits the step values and files that one [Fork] copies.
const MaxForkBytes = 128 << 20

// MaxForks limits the copies of one task.
const MaxForks = 256

// Forks returns the copies that were made of the task.
func (h StepHistory) Forks() (ids []shard.TaskID) {
	for rest := []byte(h.forks); len(rest) >= len(shard.TaskID{}); rest = rest[len(shard.TaskID{}):] {
		ids = append(ids, shard.TaskID(rest))
	}
	return ids
}

// Relatives returns the task's copies and its original.
func (h StepHistory) Relatives() []shard.TaskID {
	if h.ForkedFrom.IsZero() {
		return h.Forks()
	}
	return append(h.Forks(), h.ForkedFrom)
}

// Fork creates a task with a copy of another task's steps, and rewinds the copy like a retry. Both tasks derive the
// same keys for their effects. The outcome is that of Task. Since format 4.
//
//codec:text Step
type Fork struct {
	Source        shard.TaskID
	Continuations uint32 // of the source when the proposer read its input
	Step          string // as in RetryFrom; optional
	Task          []byte // the encoded Submit or Declare, for the same shard
}

func (t *Tasks) fork(c *Fork) shard.Outcome {
	if c.Source.Shard() != t.shard && len(t.generations) > 1 { // it was sent to a former owner of its key
		return shard.Outcome{Code: shard.Moved}
	}
	_, source := t.find(c.Source)
	if source == nil || childID(c.Task, shard.TaskID{}).IsZero() {
		return shard.Outcome{Code: shard.Invalid, ID: c.Source, Detail: "the original no longer exists, or the copy is invalid"}
	}
	source = new(*source) // the next find may overwrite it
	var from uint32
	if c.Step != "" {
		from = t.firstChangeOf(source, c.Step)
	}
	switch {
	case c.Step != "" && from == 0:
		return source.rejectStep(shard.Invalid, "from_step: the task has no step %.80q", c.Step)
	case source.guarantee == shard.ExactlyOnce || source.ended == endErased || source.trimmed() != nil:
		return source.rejectStep(shard.Invalid, "the task is an effect, or its payloads were erased or pruned")
	case source.recovery().UndoCause != 0 && source.state != shard.StateRolledBack:
		return source.rejectStep(shard.Invalid, "the task's rollback has not finished")
	case len(source.steps.past().Forks()) >= MaxForks:
		return source.rejectStep(shard.Invalid, "the task has %d forks, which is the limit; fork one of them", MaxForks)
	case source.steps.past().Continuations != c.Continuations:
		return source.rejectStep(shard.Invalid, "the task has continued meanwhile; fork it again")
	}
	w := t.planFork(source, from)
	if t.journal.Rules >= shard.Format9 {
		w.alignCallbacks(true)
	}
	binding := w.dropRepeatedUndos()
	rows := w.steps[:len(w.steps):len(w.steps)]
	t.stepRows.each(source, func(s *Step) {
		if s.hidden() {
			rows = append(rows, s)
		}
	})
	content, o := t.readForCopy(source, rows, w)
	if o.Code != shard.OK {
		return o
	}
	o = t.createFrom(c.Source, c.Task)
	if o.Code != shard.OK || o.Replayed || o.State.Terminal() {
		return o
	}
	i, e := t.find(o.ID)
	t.inheritSteps(e, source)
	if t.journal.Rules >= shard.Format6 { // the original may have gained some since the proposer read it
		t.receiveClasses(i, e, source.dataClasses().Sensitive(), source.saltFor())
	}
	for _, s := range rows {
		if t.journal.Rules >= shard.Format6 && !w.dropped[s] && binding.undoesOnlyChildren(s) {
			e.recoveryForUpdate().Undos++
		} else {
			s.leaveUndoToOriginal()
		}
		t.copyStep(i, e, source, s, content)
	}
	t.applyRewind(i, e, w)
	for _, s := range w.steps {
		if s.Kind == StepChild && (e.steps.findOpen(s.Seq) != nil || t.forkReliesOn(s, w)) {
			t.requestChild(e, &Spawn{StepRef: StepRef{e.id, s.Name, s.First}, Child: s.Child}, s.Name, s.Detached)
		}
	}
	t.rec = shard.Record{Verb: shard.VerbStepOpen, Detail: t.recordText("copied from task " + source.id.String())}
	t.record(e, e.state, e.state)
	t.noteFork(c.Source, o.ID)
	return o
}

// planFork is planRewind for a copy. As in a retry, the children that the original has given up count as undone.
func (t *Tasks) planFork(source *entry, from uint32) *rewind {
	if !source.recovery().sharing.gaveUp {
		return t.planRewind(source, from)
	}
	steps := mustRead(t.stepRows.visible(source))
	for _, s := range steps {
		if s.Kind == StepChild && !s.Undone && t.givenUp(source, s.Child) != 0 {
			s.Undone, s.undoable, s.childRound = true, false, givenUpRound
		}
	}
	return planRetry(steps, source, from)
}

// forkReliesOn reports whether a fork uses the result of a finished child, and so becomes one of its callers.
func (t *Tasks) forkReliesOn(s *Step, w *rewind) bool {
	stands := s.State == StepDone && !s.Undone && !s.Detached
	kept := s.Effect || !w.dropped[s]
	return t.journal.Rules >= shard.Format6 && stands && kept
}

// leaveUndoToOriginal relieves the copy of a step of its undo.
func (s *Step) leaveUndoToOriginal() {
	s.undoable = false
	if s.Kind == StepUndo {
		s.Undone = true
		s.Detached = true
	}
}

// noteFork adds a copy to its original.
func (t *Tasks) noteFork(source, fork shard.TaskID) {
	i, e := t.find(source)
	if i == 0 {
		i, e = t.keep(e)
	}
	e.stepSet().historyForUpdate().forks += string(fork[:])
	t.touch(i, e)
}

// readForCopy returns the payloads that survive a rewind, and removes the others from rows.
func (t *Tasks) readForCopy(source *entry, rows []*Step, w *rewind) (map[slot][]byte, shard.Outcome) {
	content, size := map[slot][]byte{}, int64(0)
	for _, s := range rows {
		if s.hasChild() && s.Child.IsZero() {
			return nil, source.rejectStep(shard.Invalid, "the child of step %.80q is still being created; fork the task again", s.Name)
		}
		if w.dropped[s] && !s.Effect && s.Kind != StepSignal {
			s.stored, s.parts = stepPayload{}, nil
		}
		size += s.size() + s.FileBytes()
	}
	if size > MaxForkBytes {
		return nil, source.rejectStep(shard.StepTooLarge, "a fork copies at most %d bytes of step values and files; fork from an earlier step", MaxForkBytes)
	}
	for _, s := range rows {
		t.stepRows.attach(source.id, s)
		for _, p := range s.payloads() {
			b, err := s.source.read(p)
			if errors.Is(err, ErrPayloadGone) {
				return nil, source.rejectStep(shard.Invalid, "the value of step %.80q is damaged; fork from that step", s.Name)
			}
			content[p.slot] = mustRead(b, err)
		}
	}
	return content, shard.Outcome{}
}

// payloads returns the step's stored value and file parts.
func (s *Step) payloads() (list []*stepPayload) {
	if s.stored.ref.size > 0 {
		list = append(list, &s.stored)
	}
	for k := range s.parts {
		list = append(list, &s.parts[k])
	}
	return list
}

// inheritSteps gives a new task the summary of another one's steps, without their sizes.
func (t *Tasks) inheritSteps(e, source *entry) {
	x, from := e.stepSet(), source.steps.summary()
	x.seq, x.count, x.unread = from.Seq, from.Count, from.Unread
	x.history = &StepHistory{Rewrites: from.Rewrites, Mismatched: from.Mismatched, Versions: from.Versions, Revision: from.Revision,
		ForkedFrom: source.id, KeyPath: keyPath(source.id, from), base: from.base, authors: from.authors}
	if from.Run.Key != "" {
		x.run = &KeyedRun{Key: from.Run.Key}
	}
	if x.restored = t.inLostHistory(source); x.restored {
		x.earliest = source.created
		if start := t.lostStart(source); start != 0 {
			x.earliest = min(x.earliest, start)
		}
	}
}

// copyStep stores a step of source in e, under the same Seq.
func (t *Tasks) copyStep(i uint32, e, source *entry, s *Step, content map[slot][]byte) {
	for _, p := range s.payloads() {
		*p = t.storePayload(e, content[p.slot])
	}
	if o := source.steps.findOpen(s.Seq); o != nil {
		e.steps.addOpen(openStep{due: o.due, seq: o.seq, kind: o.kind, dueBasis: o.dueBasis})
	}
	t.countStepBytes(e, s.size(), s.FileBytes())
	t.stepRows.writeIndex(e, indexName, s.Name, s.Seq)
	if s.key != "" {
		t.indexSignal(e, s, mustRead(t.stepRows.readIndex(source, indexSignals, s.signalName())))
	}
	t.writeStep(i, e, s)
}
