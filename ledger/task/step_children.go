package task

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A parent and its child exchange three messages: Spawn, ChildReport and ChildRelease. Within a shard they are
// applied at once. Between shards they may be repeated and reordered, so a parent releases only a child that has
// reported, and answers a late report with a release.

// childID returns the ID that an encoded Submit or Declare proposes, or existing if there is no command. It
// returns zero if the command is invalid for a child.
func childID(task []byte, existing shard.TaskID) shard.TaskID {
	if len(task) == 0 {
		return existing
	}
	c, _ := DecodeCommand(task)
	switch c := c.(type) {
	case *Submit:
		return c.ID
	case *Declare:
		if !c.Terms.Self {
			return c.ID
		}
	}
	return shard.TaskID{}
}

// ChildPath returns the [StepSummary].Path of the child that a task's step creates.
func ChildPath(parent shard.TaskID, of StepSummary, step string) [16]byte {
	path := keyPath(parent, of)
	sum := sha256.Sum256(append(path[:], step...))
	return [16]byte(sum[:])
}

func keyPath(id shard.TaskID, of StepSummary) [16]byte {
	if of.Owned {
		id = of.Path
	}
	return cmp.Or(of.KeyPath, [16]byte(id))
}

// replaceChild gives the name of an unreached step to a new one.
func (t *Tasks) replaceChild(i uint32, e *entry, old *Step, c *Claim, n *NewStep) {
	place := n.Name
	t.retire(i, e, old)
	if !old.Rewound { // the old child may go on under another name, and its effects must not share their keys
		place = old.Name
	}
	t.addStep(i, e, c, n, place)
}

// releaseChild releases the child of an open step, unless it is detached or has not reported yet.
func (t *Tasks) releaseChild(e *entry, s *Step) {
	if s.State == StepOpen && !s.Detached && !s.Child.IsZero() {
		t.sendRelease(&ChildRelease{StepRef{e.id, OriginalName(s.Name), s.First}, s.Child})
	}
}

// requestChild sends a Spawn for a step of e. The child's path ends in place.
func (t *Tasks) requestChild(e *entry, c *Spawn, place string, detached bool) {
	c.Path, c.Restored = ChildPath(e.id, e.steps.summary(), place), t.inLostHistory(e)
	c.detached = detached && t.journal.Rules >= shard.Format5
	if c.Restored && t.journal.Rules >= shard.Format4 {
		c.earliest = t.earliest(e)
		if !detached || t.matchesMark(e) { // the doubt ends only between independent tasks
			c.earliest = min(c.earliest, t.restoredAt)
		}
	}
	if shard := childID(c.Task, c.Child).Shard(); shard != t.shard {
		t.outbox.send(shard, c)
		return
	}
	t.spawn(c)
}

func (t *Tasks) spawn(c *Spawn) shard.Outcome {
	id := childID(c.Task, c.Child)
	if id.IsZero() || id.Shard() != t.shard {
		return shard.Outcome{Code: shard.Invalid, ID: id, Detail: "the child is invalid or belongs to another shard"}
	}
	c.Restored = c.Restored || t.predatesLoss(c.Parent)
	created := false
	if len(c.Task) > 0 {
		o := t.createFrom(c.Parent, c.Task)
		if o.Code == shard.Moved {
			t.forwardSpawn(*c)
			return shard.Outcome{ID: id}
		}
		if o.Code != shard.OK {
			t.rejectChild(c, o.Code, o.Detail)
			return o
		}
		id, created = o.ID, !o.Replayed
	}
	i, e := t.find(id)
	released := e != nil && e.releasedBefore(c)
	asksRetry := e != nil && c.RetryMillis != 0 && e.completed == c.RetryMillis
	if asksRetry || released && e.state == shard.StateCancelled {
		t.retryChild(i, e)
		i, e = t.find(id)
	}
	if !created && t.journal.Rules >= shard.Format6 {
		if t.joinChild(c, id) {
			return shard.Outcome{ID: id}
		}
		i, e = t.find(id)
	}
	if e == nil {
		e = t.findTombstone(id)
	}
	switch {
	case e == nil && c.Restored && t.journal.Rules >= shard.Format4:
		t.sendReport(lostChild(c.StepRef, id))
	case e == nil:
		t.rejectChild(c, shard.NotFound, "task "+id.String()+" no longer exists")
	case id == c.Parent:
		t.rejectChild(c, shard.CircularWait, "a task cannot be its own child")
	case released && e.wasUndone():
		t.reportUndone(e, c.StepRef)
	case e.state.Terminal() && !e.undoFailed():
		t.sendOutcome(e, c.StepRef)
	case e.steps != nil && len(e.steps.parents) >= maxWatchers:
		t.rejectChild(c, shard.TooManyDependents, tooManyDependentsDetail(id))
	default:
		if i == 0 {
			i, e = t.keep(e)
		}
		t.adopt(i, e, c, created)
	}
	return shard.Outcome{ID: id}
}

// adopt subscribes a parent's step to an unfinished task.
func (t *Tasks) adopt(i uint32, e *entry, c *Spawn, created bool) {
	x := e.stepSet()
	if k := x.parentIndex(c.StepRef); k < 0 {
		x.parents = append(x.parents, parentStep{StepRef: c.StepRef, detached: c.detached && t.journal.Rules >= shard.Format5})
	}
	if t.touch(i, e); created {
		x.path, x.restored = new(c.Path), c.Restored
	}
	if created && c.Restored && t.journal.Rules >= shard.Format4 {
		x.restored = c.earliest <= t.restoredAt || t.restoredAt == 0
		x.earliest = cmp.Or(c.earliest, c.Parent.Millis()) + max(e.notBefore-t.now, 0)
	}
	t.sendReport(&ChildReport{StepRef: c.StepRef, Child: e.id, State: StepOpen})
	if created && c.Restored && e.guarantee == shard.ExactlyOnce && !e.state.Terminal() {
		t.mayHaveCreated(i, e)
	}
}

func (x *stepSet) parentIndex(ref StepRef) int {
	return slices.IndexFunc(x.parents, func(p parentStep) bool { return p.StepRef == ref })
}

func (t *Tasks) rejectChild(c *Spawn, code shard.Code, detail string) {
	if code == shard.KeyReused {
		detail = "its idempotency key belongs to another request"
	}
	t.sendReport(&ChildReport{StepRef: c.StepRef, State: StepFailed, Code: code.String(), Error: "the child was rejected: " + detail})
}

// reportOf returns the report of a finished task.
func (t *Tasks) reportOf(e *entry, to StepRef) *ChildReport {
	r := &ChildReport{StepRef: to, Child: e.id, State: StepDone, Agent: e.agent, coauthors: t.coauthors(e)}
	if e.state == shard.StateCompleted && e.hasUndos() && t.mayUndoFor(e, to.Parent) {
		r.undoRound = e.recovery().Rollbacks + 1
	}
	if e.state != shard.StateCompleted {
		r.State, r.Code, r.Error = StepFailed, e.state.String(), wire.Cut(e.err, wire.MaxErrorBytes)
		r.cause = e.currentCause()
		if r.Error == "" {
			r.Error = wire.ChildStateError(r.Code)
		}
		if t.canResume(e) {
			r.Code = e.outageCode()
		}
		if e.claimed() && e.wasUndone() && e.recovery().sharing.undoer != to.Parent {
			r.Code = childWasUndone
		}
	} else if e.ended == endPruned && e.guarantee != shard.ExactlyOnce { // a failed step would claim that an effect did not happen
		r.State, r.Code = StepFailed, StepResultPruned
		r.Error = "task " + e.id.String() + " has this idempotency key and completed, but its result was pruned for lack of disk space; use a new key to run it again"
	} else if r.Value = t.resultOf(e); len(r.Value) == 0 && e.stored.ref(slotResult).size > 0 && e.guarantee != shard.ExactlyOnce {
		r.State, r.Code, r.Error = StepFailed, "payload_damaged", "the child task completed, but its result is damaged"
	} else if len(r.Value) == 0 {
		r.Value = []byte("null")
	}
	return r
}

// mayUndoFor reports whether a caller's rollback includes the undo steps of a child. It does not if the child was
// submitted on its own.
func (t *Tasks) mayUndoFor(e *entry, caller shard.TaskID) bool {
	shared := t.journal.Rules >= shard.Format6 && e.steps.path != nil
	return shared || mustRead(decodeSpec(e.spec)).Parent == caller
}

func (t *Tasks) sendReport(c *ChildReport) {
	if shard := c.Parent.Shard(); shard != t.shard {
		t.outbox.send(shard, c)
		return
	}
	t.childReport(c, nil, [16]byte{})
}

// childReport updates a parent's step, even if the parent has finished: a retry needs the outcome. classes and salt
// are as in [TakeClasses].
func (t *Tasks) childReport(c *ChildReport, classes []string, salt [16]byte) shard.Outcome {
	if c.State == 0 || c.State >= stepStateEnd || (c.State == StepFailed) != (c.Error != "") {
		return shard.Outcome{Code: shard.Invalid, ID: c.Parent, Detail: "the report's state is unknown, or contradicts its error"}
	}
	i, e := t.find(c.Parent)
	var s *Step
	if e != nil {
		s = t.stepRows.named(e, c.Name)
	}
	if s == nil || s.Kind != StepChild || s.First != c.First || t.replaced(s, c.Child) {
		// After a loss, the parent may be about to repeat the step and find this child by its key.
		if c.State == StepOpen && !t.predatesLoss(c.Child) {
			t.sendRelease(&ChildRelease{c.StepRef, c.Child})
		}
		return shard.Outcome{Code: shard.NotDue, ID: c.Parent}
	}
	if c.Code == childShared && !e.undoing() {
		return e.outcome(shard.OK, true)
	}
	if s.State != StepOpen && !e.lostSuccessor(s, c) || c.State == StepOpen && !s.Child.IsZero() {
		o := e.outcome(shard.OK, true)
		unwanted := s.State == StepFailed || s.State == StepDone && s.Effect || e.state.Terminal() && !s.Detached && s.State == StepOpen
		if c.State == StepOpen && unwanted && t.predatesLoss(c.Child) { // the child has forgotten its release or its end
			t.sendRelease(&ChildRelease{c.StepRef, c.Child})
		}
		return o
	}
	if i == 0 {
		i, e = t.keep(e)
	}
	if c.Code == historyLost && t.journal.Rules >= shard.Format4 {
		t.childLost(i, e, s)
		t.afterChild(i, e)
		return e.outcome(shard.OK, false)
	}
	if c.Code == childWasUndone && !e.undoing() && !s.Detached && t.journal.Rules >= shard.Format6 {
		t.repeatCall(i, e, s, c)
		t.afterChild(i, e)
		return e.outcome(shard.OK, false)
	}
	if s.Child = c.Child; c.State != StepOpen {
		t.receiveClasses(i, e, classes, salt)
		t.childFinished(i, e, s, c)
		return e.outcome(shard.OK, false)
	}
	o := e.steps.removeOpen(s.Seq)
	t.publishStep(i, e, s)
	o.seq = s.Seq
	e.steps.addOpen(o)
	if (e.state.Terminal() || e.undoing()) && !s.Detached {
		t.sendRelease(&ChildRelease{c.StepRef, c.Child})
	}
	return e.outcome(shard.OK, false)
}

// replaced reports whether a step that was repeated after a loss has another child than it had in the lost history.
func (t *Tasks) replaced(s *Step, child shard.TaskID) bool {
	return t.predatesLoss(child) && s.OpenMillis > t.restoredAt && !s.Child.IsZero() && s.Child != child
}

// childFinished finishes a child step. The result of an effect is exempt from the size limits, because a failed step
// would claim that the effect did not happen.
func (t *Tasks) childFinished(i uint32, e *entry, s *Step, c *ChildReport) {
	value := c.Value
	s.By, s.Error, s.Code = c.Agent, c.Error, c.Code
	s.cause = c.cause
	e.noteChildOutage(s)
	switch {
	case e.ended == endErased && s.Error != "":
		s.Error = s.Code
	case e.ended == endErased:
		value = nil
	case !s.Effect && (len(value) > MaxStepValueBytes || e.checkRoom(0, int64(len(value))).Code != shard.OK):
		s.Code = shard.StepTooLarge.String()
		s.Error, value = fmt.Sprintf("task %s completed, but its result of %d bytes exceeds the size limits of steps", c.Child, len(value)), nil
	}
	t.noteAuthor(e, c.coauthors...)
	if c.undoRound > 0 && !s.Detached {
		s.undoable = true
		s.childRound = c.undoRound - 1
		e.recoveryForUpdate().Undos++
	}
	was := e.suspended()
	t.rec = shard.Record{}
	t.finishStep(i, e, s, value)
	t.resume(i, e, was)
	t.resumeUnseen(i, e, s)
	t.afterChild(i, e)
}

func (t *Tasks) sendRelease(c *ChildRelease) {
	if shard := c.Child.Shard(); shard != t.shard {
		t.outbox.send(shard, c)
		return
	}
	t.childRelease(c)
}

// ReleasedSuffix ends the error of a child that was cancelled because its parents had released it.
//
// A later report can replace that error, so read [Task].Cause instead.
const ReleasedSuffix = " no longer needs it"

func (t *Tasks) childRelease(c *ChildRelease) shard.Outcome {
	i, e := t.find(c.Child)
	if e == nil || e.steps == nil || e.state.Terminal() {
		return shard.Outcome{Code: shard.NotDue, ID: c.Child}
	}
	x := e.steps
	k := x.parentIndex(c.StepRef)
	if k < 0 || x.parents[k].released {
		return e.outcome(shard.OK, true)
	}
	x.parents[k].released = true
	if t.predatesLoss(e.id) { // the lost history may have subscribed the same step under another number
		for k, p := range x.parents {
			x.parents[k].released = p.released || p.Parent == c.Parent && p.Name == c.Name
		}
	}
	if t.touch(i, e); x.path == nil || slices.ContainsFunc(x.parents, func(p parentStep) bool { return !p.released }) {
		if e.guarantee != shard.ExactlyOnce && t.journal.Rules >= shard.Format5 {
			t.sendReport(&ChildReport{StepRef: c.StepRef, Child: e.id, State: StepFailed, Code: childShared, Error: "the child goes on, because others need it"})
		}
		return e.outcome(shard.OK, false)
	}
	reason := "its parent " + c.Parent.String() + " no longer needs it"
	if e.state != shard.StateUnknown {
		return t.cancelAs(cause.ReleasedByParent, &Cancel{ID: e.id, By: "ledger", Reason: reason}, nil)
	}
	t.requestCancel(e, cause.ReleasedByParent) // it is still verified, but does not run again
	t.rec = shard.Record{Verb: shard.VerbCancel, Actor: "ledger", Detail: reason}
	t.record(e, e.state, e.state)
	return e.outcome(shard.OK, false)
}

// stepsFinished reports a finished task to its parents and releases its open children.
func (t *Tasks) stepsFinished(i uint32, e *entry) {
	x := e.steps
	t.noteStepChange(e.id)
	if e.undoFailed() || e.awaitsUndo() { // a parent would take its work for undone, or for done
		return
	}
	parents := x.parents
	x.parents = nil
	t.touch(i, e)
	for _, p := range parents {
		if !p.released && e.wasUndone() && e.currentCause() == cause.ReleasedByParent {
			t.reportUndone(e, p.StepRef)
		} else {
			t.sendOutcome(e, p.StepRef)
		}
	}
	t.releaseChildren(e)
}

// releaseChildren releases a task's open children.
func (t *Tasks) releaseChildren(e *entry) {
	x := e.steps
	if x.past().Rewrites > 0 { // retired steps are not listed as open
		t.stepRows.each(e, func(s *Step) { t.releaseChild(e, s) })
		return
	}
	for _, o := range slices.Clone(x.open) {
		if o.kind != StepChild {
			continue
		}
		if s := mustRead(t.stepRows.at(e, o.seq)); s != nil {
			t.releaseChild(e, s)
		}
	}
}

// StepRef identifies a step of a parent task. A step that a retry deleted and created again has another First.
type StepRef struct {
	Parent shard.TaskID
	Name   string
	First  uint32
}

func (s *StepRef) append(dst []byte) []byte {
	return wire.AppendUint(wire.AppendString(append(dst, s.Parent[:]...), s.Name), uint64(s.First))
}

func (s *StepRef) read(r *wire.Reader) {
	r.Fixed(s.Parent[:])
	s.Name, s.First = r.Text(), r.Uint32()
}

// Spawn is the cross-shard message that creates or finds a child task. It is answered by a [ChildReport] at
// once, and by another when the child finishes.
type Spawn struct {
	StepRef
	Task     []byte // as in NewStep
	Child    shard.TaskID
	Path     [16]byte // see StepSummary.Path
	Restored bool     // the parent may have created this child after a restored backup was taken

	earliest int64 // if Restored: see entry.earliest; since format 4

	RetryMillis int64 // retry the child if it finished at exactly this time; since format 4

	detached bool // since format 5
}

// Append implements Command.
func (c *Spawn) Append(dst []byte) []byte {
	dst = append(wire.AppendBytes(c.StepRef.append(wire.AppendHead(dst, kindSpawn)), c.Task), c.Child[:]...)
	dst = append(append(dst, c.Path[:]...), packFlags(c.Restored, c.earliest != 0, c.RetryMillis != 0, c.detached))
	if c.earliest != 0 {
		dst = wire.AppendInt(dst, c.earliest)
	}
	if c.RetryMillis != 0 {
		dst = wire.AppendInt(dst, c.RetryMillis)
	}
	return dst
}

func (c *Spawn) read(r *wire.Reader) {
	c.StepRef.read(r)
	c.Task = r.Bytes()
	r.Fixed(c.Child[:])
	r.Fixed(c.Path[:])
	flags := r.U8()
	c.Restored, c.detached = flags&1 != 0, flags&8 != 0
	if flags&2 != 0 {
		c.earliest = r.Int()
	}
	if flags&4 != 0 {
		c.RetryMillis = r.Int()
	}
	if flags != packFlags(c.Restored, c.earliest != 0, c.RetryMillis != 0, c.detached) {
		r.Fail("unknown flags, or a time is zero")
	}
}

// ChildReport is the cross-shard message that tells a parent its child's ID or outcome.
type ChildReport struct {
	StepRef
	Child       shard.TaskID // zero: it was rejected
	State       StepState
	Value       []byte
	Error, Code string
	Agent       string

	coauthors []string   // since format 4
	undoRound uint32     // 1 + UndoChild.Round if the child has undo steps; since format 5
	cause     cause.Code // of a failed child; since format 7
}

// Append implements Command.
func (c *ChildReport) Append(dst []byte) []byte {
	dst = append(append(c.StepRef.append(wire.AppendHead(dst, kindChildReport)), c.Child[:]...), uint8(c.State))
	dst = wire.AppendString(wire.AppendString(wire.AppendString(wire.AppendBytes(dst, c.Value), c.Error), c.Code), c.Agent)
	if len(c.coauthors) > 0 || c.undoRound > 0 || c.cause != cause.None {
		dst = wire.AppendStrings(dst, c.coauthors)
	}
	if c.undoRound > 0 || c.cause != cause.None {
		dst = wire.AppendUint(dst, uint64(c.undoRound))
	}
	if c.cause != cause.None {
		dst = append(dst, uint8(c.cause))
	}
	return dst
}

func (c *ChildReport) read(r *wire.Reader) {
	c.StepRef.read(r)
	r.Fixed(c.Child[:])
	c.State = StepState(r.U8())
	c.Value, c.Error, c.Code, c.Agent = r.Bytes(), r.Text(), r.Text(), r.Str()
	if r.Err != nil || len(r.Rest()) == 0 {
		return
	}
	c.coauthors = wire.ReadStrings(r)
	empty := len(c.coauthors) == 0
	if r.Err == nil && len(r.Rest()) > 0 {
		c.undoRound = r.Uint32()
		empty = c.undoRound == 0
	}
	if r.Err == nil && len(r.Rest()) > 0 {
		c.cause = readCause(r)
		empty = false
	}
	if empty {
		r.Fail("the last field is empty")
	}
}

// ChildRelease is the cross-shard message that a parent no longer needs its child. A child that a step created is
// cancelled once every parent has released it.
type ChildRelease struct {
	StepRef
	Child shard.TaskID
}
