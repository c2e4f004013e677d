package task

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/internal/rawjson"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A workflow that ends without completing must not leave half of its work behind, and by then its worker may be gone.
// An undo step therefore holds a task that the rules have already admitted, and the ledger runs it as a rollback hook.
// Invariants, since format 5:
//
//   - A task with undo steps cannot fail, be cancelled or time out. Every path leads through divertToUndo.
//   - No undo starts while an attached child is open, so the outcome of every effect is known.
//   - Undo tasks run one at a time, newest first, and each once. One that fails stops the rest; see Txn.Stuck.
//   - A child that was undone is rolled_back before its parent is, so that no later call takes it for done.
//
// step_undo_plan.go decides what each undo step covers, and step_undo_children.go carries a rollback down the tree.
// step_undo_claim.go keeps it from undoing a child that another workflow shares.

// undoProgress is the position of a rollback of steps.
type undoProgress struct {
	planned      bool   // the children have finished, and queue is set
	busy         bool   // the first item of queue has started
	childActive  bool   // activeMillis is for the holder of a cancelled child
	activeMillis int64  // until then, the stopped holder may still be running a step
	queue        string // encoded undoItems
	requests     string // the encoded UndoChild messages that wait for the end
}

// pendingUndo reports whether the step counts towards [Recovery].Undos.
func (s *Step) pendingUndo() bool { return s.undoable || s.Kind == StepUndo && !s.Undone }

// hasUndos reports whether a rollback of the task's steps has work left.
func (e *entry) hasUndos() bool {
	r := e.recovery()
	return (r.Undos > 0 || r.undo.queue != "") && e.ended != endErased
}

// undoing reports whether the task's steps are being undone.
func (e *entry) undoing() bool {
	return e.state == shard.StateRollingBack && e.recovery().UndoCause != 0
}

func (e *entry) stuck() bool { return e.x != nil && e.x.Stuck }

// undoFailed reports whether the rollback of the task's steps waits for a person.
func (e *entry) undoFailed() bool { return e.stuck() && e.recovery().UndoCause != 0 }

// replacesUndo reports whether a holder's undo step is a further one, although its name is taken. That is so if its
// input differs because the work that it covers has run again.
func (t *Tasks) replacesUndo(e *entry, saved *Step, n *NewStep) bool {
	if saved.Kind != StepUndo || saved.Fingerprint == n.Fingerprint {
		return false
	}
	function := parentName(saved.Name)
	if saved.Unreached || function == "" {
		return saved.Unreached
	}
	before := mustRead(t.stepRows.at(e, saved.First-1))
	followsChild := before != nil && before.Kind == StepChild && parentName(before.Name) == function
	return !followsChild && t.stepRows.named(e, undoneName(saved.Name)) == nil
}

// divertToUndo returns the state that a task takes in place of a final one.
func (t *Tasks) divertToUndo(e *entry, to shard.State) shard.State {
	if e.steps == nil || !to.Terminal() || to == shard.StateCompleted || e.stuck() {
		return to
	}
	if r := e.steps.recovery; r != nil && r.undo.busy { // an undo task has completed, or a person has resolved it
		r.undo.pop()
	}
	if !e.hasUndos() {
		return to
	}
	t.beginUndo(e, to)
	return shard.StateRollingBack
}

// beginUndo prepares an in-memory task for the state rolling_back.
func (t *Tasks) beginUndo(e *entry, end shard.State) {
	if e.x == nil {
		e.x = new(Txn)
	}
	r := e.recoveryForUpdate()
	if r.UndoCause == 0 && !e.state.Terminal() {
		mayBeHeld := e.state == shard.StateRunning || e.state == shard.StateReady && !e.logged()
		if mayBeHeld && (end != shard.StateFailed || e.hasCause(cause.AttemptTimeout)) {
			r.undo.activeMillis = t.now + min(e.leaseMs, maxDelayMillis)
		}
		if e.steps.epoch > e.epoch { // ends a lease that is not in the log
			e.epoch = e.steps.epoch
			e.ended = endSettled
		}
	}
	if r.UndoCause == 0 && e.err == "" && end != shard.StateCompleted {
		e.err = "the task ended as " + end.String()
	}
	r.UndoCause = cmp.Or(r.UndoCause, end)
	e.notBefore = 0
	t.todo = append(t.todo, e.id)
}

// undoSteps starts a rollback of the steps of an in-memory task on request, and cancels the task if it is unfinished.
func (t *Tasks) undoSteps(i uint32, e *entry, by, reason string) {
	cause := e.state
	if !cause.Terminal() {
		cause = shard.StateCancelled
	}
	e.close()
	t.beginUndo(e, cause)
	t.rec = shard.Record{Verb: shard.VerbRollback, Actor: by, Epoch: e.epoch, Detail: t.recordText(reason)}
	t.move(i, e, shard.StateRollingBack, false)
}

func (t *Tasks) undoStepsForSaga(i uint32, e *entry, saga shard.TaskID, by string) shard.Outcome {
	if i == 0 {
		i, e = t.keep(e)
	}
	t.undoSteps(i, e, by, "step of "+saga.String())
	e.x.Saga = saga
	return e.outcome(shard.OK, false)
}

// undoesOnRequest reports whether a requested rollback starts with the task's steps. A declared rollback runs first.
func (e *entry) undoesOnRequest() bool {
	declared := e.x != nil && e.x.Terms.Rollback.Declared()
	return e.hasUndos() && !declared && !e.stuck() && e.state != shard.StateRollingBack
}

// advanceUndo takes the next action of a rollback. It does nothing while one is in progress.
func (t *Tasks) advanceUndo(i uint32, e *entry) {
	u := &e.steps.recovery.undo
	t.touch(i, e)
	if !u.planned {
		if t.hasAttachedChild(e) {
			t.releaseChildren(e) // the last one to finish continues the rollback
			return
		}
		t.planUndo(i, e)
	}
	if u.busy {
		return
	}
	if u.queue == "" {
		e.steps.recovery.Undos = 0 // it is higher only if damage has deleted a step
		t.rec = shard.Record{Verb: shard.VerbRolledBack, Epoch: e.epoch}
		t.move(i, e, shard.StateRolledBack, false)
		return
	}
	claims := &e.steps.recovery.sharing.claims
	if !claims.active && u.first().target == childClaim {
		t.beginClaims(e)
	}
	if claims.active {
		t.advanceClaims(i, e)
		return
	}
	u.busy = true
	t.startUndoItem(i, e)
}

// hasAttachedChild reports whether a child that is not detached is still open.
func (t *Tasks) hasAttachedChild(e *entry) bool {
	return slices.ContainsFunc(e.steps.open, func(o openStep) bool {
		if o.kind != StepChild {
			return false
		}
		s := mustRead(t.stepRows.at(e, o.seq))
		return s != nil && !s.Detached
	})
}

// startUndoItem starts the first item of the queue, or starts it again.
func (t *Tasks) startUndoItem(i uint32, e *entry) {
	item := e.steps.recovery.undo.first()
	s := mustRead(t.stepRows.at(e, item.seq))
	if s == nil {
		t.haltUndo(i, e, cause.RollbackFailed, "an undo step was lost")
		return
	}
	if s.Kind == StepChild && t.hasLostClaim(e, s.Child) {
		e.steps.recovery.undo.pop()
		t.todo = append(t.todo, e.id)
		return
	}
	t.markUndone(i, e, s)
	if s.Kind == StepChild {
		t.sendUndoChild(t.awaitedUndoChild(e))
		return
	}
	c := decodeUndo(t.stepRows.value(e, s))
	if c == nil {
		t.haltUndo(i, e, cause.RollbackFailed, "the task of step "+OriginalName(s.Name)+" is damaged")
		return
	}
	c.Spec.Context = t.undoContext(e, s, item.target)
	s.Child = t.createUndoTask(e, s, c)
	e.x.Rollback = s.Child
	t.writeStep(i, e, s)
}

func (t *Tasks) markUndone(i uint32, e *entry, s *Step) {
	if s.pendingUndo() {
		e.steps.recovery.Undos--
	}
	s.Undone = true
	s.undoable = false
	t.writeStep(i, e, s)
}

// undoErrorSeparator precedes the task's own error in that of its failed rollback.
const undoErrorSeparator = "; the task had ended with: "

// rollbackError returns the error of a task whose rollback has failed.
func (e *entry) rollbackError(reason string) string {
	if e.recovery().UndoCause != 0 {
		reason += undoErrorSeparator + e.err
	}
	return wire.Cut("rollback_failed: "+reason, wire.MaxErrorBytes)
}

// restoreError reverts rollbackError.
func (e *entry) restoreError() {
	if _, own, found := strings.Cut(e.err, undoErrorSeparator); found && e.undoFailed() {
		e.err = own
		if e.cause.code() == cause.RollbackFailed { // the task had no cause of its own
			e.cause &= causeReleased
		}
	}
}

func (t *Tasks) haltUndo(i uint32, e *entry, code cause.Code, reason string) {
	t.setRollbackError(e, code, reason)
	t.rec = shard.Record{Verb: shard.VerbRolledBack, Epoch: e.epoch, Detail: t.recordText("rollback_failed: " + reason)}
	t.setStuck(e, true)
	t.move(i, e, shard.StateFailed, false)
}

// decodeUndo returns the task in the value of an undo step, or nil if it cannot be an undo task.
func decodeUndo(value []byte) *Declare {
	c, _ := DecodeCommand(value)
	switch c := c.(type) {
	case *Submit:
		if c.Spec.Guarantee != shard.ExactlyOnce {
			return &Declare{Spec: c.Spec}
		}
	case *Declare:
		if !c.Terms.Self && !c.Terms.Rollback.Declared() {
			return c
		}
	}
	return nil
}

// undoContext returns the JSON context of an undo task. target is the Seq of the step that it undoes, or 0.
func (t *Tasks) undoContext(e *entry, s *Step, target uint32) []byte {
	key := cmp.Or(mustRead(decodeSpec(e.spec)).Key, e.id.String())
	if n := e.recovery().Rollbacks; n > 0 {
		key = fmt.Sprintf("%s~%d", key, n+1)
	}
	b := rawjson.AppendQuoted([]byte(`{"rollback":`), e.id.String())
	b = rawjson.AppendQuoted(append(b, `,"step":`...), undoneName(OriginalName(s.Name)))
	b = rawjson.AppendQuoted(append(b, `,"idempotency_key":`...), key)
	if done := mustRead(t.stepRows.at(e, target)); done != nil && done.ValueBytes() <= maxEchoBytes {
		if value := t.stepRows.value(e, done); len(value) > 0 {
			b = append(append(b, `,"result":`...), value...)
		}
	}
	return append(b, '}')
}

// createUndoTask creates the rollback hook of an undo step.
func (t *Tasks) createUndoTask(e *entry, step *Step, c *Declare) shard.TaskID {
	r, s := e.recovery(), &c.Spec
	s.Key = e.undoKey(step)
	s.Description = "rollback of " + e.id.String()
	s.Priority = max(s.Priority, t.hookPriority(e))
	s.Parent = e.id
	s.DeadlineMillis, s.NotBeforeMillis, s.After = 0, 0, nil
	e.x.Rounds++
	x := &Txn{Role: RoleRollback, Of: e.id, Terms: c.Terms, Rollback: e.x.Rollback}
	i, u := t.createHook(t.hookID(e.id, e.x.Rounds), s, x, r.undo.activeMillis)
	t.notePromise(r.undo.activeMillis)
	if u.guarantee == shard.ExactlyOnce && t.inLostHistory(e) {
		t.mayHaveCreated(i, u)
	}
	return u.id
}

// holderStopped lets the first undo task start, because the former holder runs no step any more.
func (t *Tasks) holderStopped(id shard.TaskID) {
	i, e := t.find(id)
	u := &e.steps.recovery.undo
	if u.childActive {
		return
	}
	until := u.activeMillis
	u.activeMillis = 0
	t.touch(i, e)
	k, hook := t.find(e.x.Rollback)
	unstarted := hook != nil && hook.epoch == 0 && hook.state == shard.StateSubmitted
	if unstarted && until != 0 && t.journal.Rules >= shard.Format7 {
		until = hook.notBefore // a new term or a clock step may have postponed it
	}
	if hook != nil && until > t.now && hook.notBefore == until {
		hook.notBefore = 0
		t.rec = shard.Record{Verb: shard.VerbDue}
		t.move(k, hook, t.waitingState(hook), false)
	}
}
