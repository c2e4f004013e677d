package task

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// This file handles dependencies and saga steps, which may cross shards. Dependencies cannot form a
// cycle, because IDs are assigned at submission and a task can refer only to existing tasks.

// MaxSteps bounds the steps of a saga: 160 kB of IDs in one command.
const MaxSteps = 10_000

// validateDependencies validates a task's dependencies. Those in other shards are checked later by their own
// shard.
func (t *Tasks) validateDependencies(id shard.TaskID, on []shard.TaskID) shard.Outcome {
	for _, d := range on {
		switch {
		case d == id:
			return shard.Outcome{Code: shard.Invalid, ID: id, Detail: "a task cannot depend on itself"}
		case d.Shard() != t.shard:
			continue
		}
		switch _, e := t.findPruned(d); {
		case e == nil:
			return shard.Outcome{Code: shard.DependencyMissing, ID: id, Detail: "after: there is no task " + d.String()}
		case e.x != nil && len(e.x.Watchers) >= maxWatchers:
			return shard.Outcome{Code: shard.TooManyDependents, ID: id, Detail: "after: " + tooManyDependentsDetail(d)}
		}
	}
	return shard.Outcome{}
}

// waitFor adds a spec's encoded dependencies to x.Waits, without duplicates.
func (x *Txn) waitFor(after []byte) {
	for ; len(after) > 0; after = after[len(shard.TaskID{}):] {
		if id := shard.TaskID(after[:len(shard.TaskID{})]); !slices.Contains(x.Waits, id) {
			x.Waits = append(x.Waits, id)
		}
	}
}

// await subscribes e to the outcome of the given dependency.
func (t *Tasks) await(e *entry, on shard.TaskID) {
	if on.Shard() != t.shard {
		t.outbox.send(on.Shard(), &Watch{ID: on, Dependent: e.id})
		return
	}
	if state, over := t.watchLocal(on, e.id); over {
		t.dependency(e.id, on, state)
	}
}

// tooManyDependentsDetail returns the error detail for a task that has too many dependents. The
// text is also stored with a failed dependent, so it may change only with a new format.
func tooManyDependentsDetail(id shard.TaskID) string {
	return fmt.Sprintf("%s is waited for by %d tasks, the most there may be", id, maxWatchers)
}

// watchLocal registers a dependent on a task in this shard. over is true if the task has finished,
// does not exist (state 0), or already has maxWatchers dependents (a non-terminal state). For the task that has
// requested a tool call, it is true once the call is approved.
func (t *Tasks) watchLocal(id, dependent shard.TaskID) (state shard.State, over bool) {
	i, e := t.findPruned(id)
	switch {
	case e == nil:
		return 0, true
	case e.state.Terminal(), !dependent.IsZero() && t.decidedFor(e) == dependent:
		return e.state, true
	}
	if e.x == nil {
		e.x = new(Txn)
	}
	if !slices.Contains(e.x.Watchers, dependent) {
		if len(e.x.Watchers) >= maxWatchers {
			return e.state, true
		}
		e.x.Watchers = append(e.x.Watchers, dependent)
		t.touch(i, e)
	}
	return 0, false
}

func (t *Tasks) watch(c *Watch) shard.Outcome {
	if c.ID.Shard() != t.shard {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the task ID belongs to another shard"}
	}
	t.markRemoteDependent(c)
	if state, over := t.watchLocal(c.ID, c.Dependent); over {
		t.notifyDependent(c.Dependent, c.ID, state)
	}
	return shard.Outcome{ID: c.ID}
}

func (t *Tasks) notifyDependent(dependent, on shard.TaskID, state shard.State) {
	if dependent.Shard() != t.shard {
		t.outbox.send(dependent.Shard(), &Dependency{ID: dependent, On: on, State: state})
		return
	}
	t.dependency(dependent, on, state)
}

// dependency updates task id with the final state of one of its dependencies.
func (t *Tasks) dependency(id, on shard.TaskID, state shard.State) shard.Outcome {
	i, e := t.find(id)
	switch {
	case e == nil:
		return shard.Outcome{Code: shard.NotFound, ID: id}
	case e.x == nil || e.state != shard.StateSubmitted || !slices.Contains(e.x.Waits, on):
		return e.outcome(shard.NotDue, false)
	}
	t.rec = shard.Record{Verb: shard.VerbDependency, Detail: fmt.Sprintf("%s is %s", on, state)}
	if e.x.WaitsForToolApproval() {
		return t.endToolWait(i, e)
	}
	if state == shard.StateCompleted {
		at := slices.Index(e.x.Waits, on)
		e.x.Waits = slices.Delete(slices.Clone(e.x.Waits), at, at+1)
		if len(e.x.Waits) > 0 {
			t.touch(i, e)
			return e.outcome(shard.OK, false)
		}
		to := t.waitingState(e)
		if to == shard.StateReady && e.x.Terms.Self {
			e.ready = t.now // stays ready until its agent declares it again
		}
		t.move(i, e, to, false)
		return e.outcome(shard.OK, false)
	}
	e.x.Waits, e.notBefore = nil, 0
	t.setCause(e, cause.DependencyFailed)
	e.err, t.rec.Code = fmt.Sprintf("the task it waited for, %s, is %s", on, state), shard.BadState
	switch {
	case state == 0:
		e.err, t.rec.Code = "the task it waited for, "+on.String()+", does not exist", shard.DependencyMissing
	case !state.Terminal():
		t.setCause(e, cause.TooManyDependents)
		e.err, t.rec.Code = "too_many_dependents: "+tooManyDependentsDetail(on), shard.TooManyDependents
	}
	t.rec.Detail = e.err
	to := shard.StateFailed
	if e.x.Terms.SkipDependents {
		to, e.err = shard.StateCancelled, "skipped: "+e.err
	}
	t.move(i, e, to, false)
	return e.outcome(shard.OK, false)
}

// saga starts a session rollback.
func (t *Tasks) saga(c *Saga, customer string) shard.Outcome {
	if c.ID.Shard() != t.shard || c.Fleet == "" || c.By == "" || len(c.Steps) > MaxSteps ||
		max(len(c.Fleet), len(c.Session), len(c.By)) > wire.MaxNameBytes || len(c.Reason) > wire.MaxDescriptionBytes {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "a saga requires a fleet and a caller name, and must not exceed the step and size limits"}
	}
	if o := t.validateCustomer(c.ID, len(customer)); o.Code != shard.OK {
		return o
	}
	if _, e := t.find(c.ID); e != nil {
		return e.outcome(shard.OK, true)
	}
	s := Spec{Fleet: c.Fleet, Action: "rollback", Target: "session", Session: c.Session, Description: c.Reason, Priority: PriorityHigh,
		Guarantee: shard.AtLeastOnce, LeaseMillis: 60_000, SubmittedBy: c.By, Parent: c.Cause, Provenance: provenanceOfCustomer(customer)}
	fresh := entry{id: c.ID, class: t.names.class([]byte(s.Fleet), []byte(s.Action), []byte(s.Target)), spec: s.Append(nil),
		request: RequestHash(&s), created: t.now, leaseMs: s.LeaseMillis, priority: s.Priority, guarantee: s.Guarantee,
		x: &Txn{Role: RoleSaga, Steps: c.Steps}}
	if c.Session != "" || customer != "" || !c.Cause.IsZero() {
		fresh.flags = flagRelated
	}
	i, e := t.keep(&fresh)
	t.rec = shard.Record{Verb: shard.VerbSaga, Actor: c.By, RequestDigest: e.request, Detail: t.recordText(fmt.Sprintf("%d steps: %s", len(c.Steps), c.Reason))}
	if t.journal.Rules >= shard.Format3 {
		t.rec.Detail = fmt.Sprintf("%d steps: %s", len(c.Steps), t.reason(e, c.Reason))
	}
	t.move(i, e, shard.StateRollingBack, false)
	t.advance(i, e)
	return e.outcome(shard.OK, false)
}

// advance rolls back a saga's steps in order until one has to be waited for or fails.
func (t *Tasks) advance(i uint32, e *entry) {
	x := e.x
	for int(x.Next) < len(x.Steps) {
		step := x.Steps[x.Next]
		if step.Shard() != t.shard {
			t.outbox.send(step.Shard(), &Rollback{ID: step, By: "saga", Saga: e.id})
			t.touch(i, e)
			return
		}
		o, over := t.undoStep(step, e.id, "saga")
		if !over {
			t.touch(i, e)
			return
		}
		if o.Code == shard.Irreversible && o.State == shard.StateFailed {
			t.halt(i, e, step)
			return
		}
		x.Next++
	}
	t.rec = shard.Record{Verb: shard.VerbRolledBack, Detail: fmt.Sprintf("%d steps", len(x.Steps))}
	t.move(i, e, shard.StateRolledBack, false)
}

// halt stops a saga at a step whose rollback failed. The saga resumes when the step is resolved.
func (t *Tasks) halt(i uint32, e *entry, step shard.TaskID) {
	t.setError(e, cause.RollbackFailed, "rollback_failed: step "+step.String())
	t.rec = shard.Record{Verb: shard.VerbSaga, Detail: e.err}
	t.move(i, e, shard.StateFailed, false)
}

// mayHaveEffect reports whether an incomplete attempt may have left an effect that can be rolled back. It
// is false for exactly_once tasks: their failure means that the effect did not happen, so a
// rollback could undo something that never occurred.
func (e *entry) mayHaveEffect() bool {
	return e.x != nil && e.epoch > 0 && e.guarantee != shard.ExactlyOnce && e.x.Terms.Rollback.Declared() && e.ended != endErased
}

// undoStep rolls back or cancels a saga step in this shard. If over is false, the saga is notified
// when the step finishes. Code Irreversible with state failed means that the step's rollback
// failed.
func (t *Tasks) undoStep(id, saga shard.TaskID, by string) (o shard.Outcome, over bool) {
	if _, e := t.find(id); e != nil && t.needsSagaPoll(e) {
		o = e.outcome(shard.OK, false)
		t.beginSagaPoll(id, saga)
		return o, false
	}
	return t.undoPolledStep(id, saga, by)
}

// undoPolledStep is undoStep for a step that no workflow outside the session relies on.
func (t *Tasks) undoPolledStep(id, saga shard.TaskID, by string) (o shard.Outcome, over bool) {
	i, e := t.find(id)
	if e == nil {
		return shard.Outcome{Code: shard.NotFound, ID: id}, true
	}
	if e.x != nil && !e.x.Saga.IsZero() && e.x.Saga != saga && (!e.state.Terminal() || e.x.Stuck) {
		t.notifySaga(e.x.Saga, id, shard.StateRollingBack, false) // cancel the previous saga
		i, e = t.find(id)
	}
	switch {
	case t.verifiesBeforeUndo(i, e, saga):
		return shard.Outcome{ID: id, State: shard.StateUnknown}, false
	case e.x != nil && e.x.Stuck:
		if i == 0 {
			i, e = t.keep(e)
		}
		e.x.Saga = saga // notified again when the step is resolved
		t.touch(i, e)
		return e.outcome(shard.Irreversible, false), true
	case e.state == shard.StateRollingBack:
		e.x.Saga = saga
		t.touch(i, e)
		return e.outcome(shard.OK, true), false
	case e.awaitsUndo() && e.state.Terminal(): // its caller is undoing it
		return e.outcome(shard.OK, true), true
	case e.undoesOnRequest():
		return t.undoStepsForSaga(i, e, saga, by), false
	case e.state == shard.StateCompleted || e.state == shard.StateUnknown:
		if e.x == nil || !e.x.Terms.Rollback.Declared() || e.ended == endErased {
			if e.state == shard.StateUnknown {
				e.x.Saga, e.x.Undo = saga, true
				t.touch(i, e)
				return e.outcome(shard.OK, false), false
			}
			t.rec = shard.Record{Actor: by, Detail: shard.VerbRollback} // record that the effect cannot be undone
			return t.recordRejection(e, shard.Irreversible), true
		}
		if i == 0 {
			i, e = t.keep(e)
		}
		e.x.Saga = saga
		t.undo(i, e, by, "step of "+saga.String())
		return e.outcome(shard.OK, false), false
	case e.state == shard.StateRunning:
		e.x.Saga, e.x.Undo = saga, true
		t.touch(i, e)
		return e.outcome(shard.OK, false), false
	case e.state.Terminal() && !(e.endedAfterLease() && e.mayHaveEffect()):
		return e.outcome(shard.OK, true), true
	case e.state.Terminal():
		if i == 0 {
			i, e = t.keep(e)
		}
		e.x.Saga = saga
		t.undo(i, e, by, "step of "+saga.String())
		return e.outcome(shard.OK, false), false
	}
	e.close()
	e.notBefore = 0
	t.setError(e, cause.Superseded, "its session is rolled back")
	if e.mayHaveEffect() {
		e.x.Saga = saga
		t.undo(i, e, by, "step of "+saga.String())
		return e.outcome(shard.OK, false), false
	}
	t.rec = shard.Record{Verb: shard.VerbCancel, Actor: by, Detail: e.err}
	t.move(i, e, shard.StateCancelled, false)
	return e.outcome(shard.OK, false), true
}

// verifiesBeforeUndo makes a saga wait for the verification of an effect that a lost history may have performed, and
// reports whether it did. The effect is rolled back only if it happened.
func (t *Tasks) verifiesBeforeUndo(i uint32, e *entry, saga shard.TaskID) bool {
	if t.journal.Rules < shard.Format4 || e.x == nil || !e.x.Terms.Verifiable() {
		return false
	}
	unverified := t.unverified(e) && (e.retryable() || e.state == shard.StateSubmitted || e.state == shard.StateAwaitingApproval)
	if !unverified && !e.x.Inquiry.Restored {
		return false
	}
	if i == 0 {
		i, e = t.keep(e)
	}
	e.x.Saga, e.x.Undo = saga, true
	t.touch(i, e)
	if unverified {
		t.mayHaveRun(i, e)
	}
	return true
}

func (t *Tasks) notifySaga(saga, step shard.TaskID, state shard.State, stuck bool) {
	if saga.Shard() != t.shard {
		t.outbox.send(saga.Shard(), &StepEnded{Saga: saga, Step: step, State: state, Stuck: stuck})
		return
	}
	t.stepEnded(saga, step, state, stuck)
}

// stepEnded advances a saga past a finished step. A non-terminal state means that a newer saga of
// the same session has taken over the remaining steps, so this saga is cancelled.
func (t *Tasks) stepEnded(saga, step shard.TaskID, state shard.State, stuck bool) shard.Outcome {
	i, e := t.find(saga)
	switch {
	case e == nil:
		return shard.Outcome{Code: shard.NotFound, ID: saga}
	case e.x == nil || e.x.Role != RoleSaga || int(e.x.Next) >= len(e.x.Steps) || e.x.Steps[e.x.Next] != step ||
		e.state != shard.StateRollingBack && (stuck || e.state != shard.StateFailed):
		return e.outcome(shard.NotDue, false)
	}
	if stuck {
		t.halt(i, e, step)
		return e.outcome(shard.OK, false)
	}
	if i == 0 {
		i, e = t.keep(e)
	}
	if !state.Terminal() {
		t.setError(e, cause.Superseded, "another rollback of the session has taken over, at step "+step.String())
		t.rec = shard.Record{Verb: shard.VerbCancel, Actor: "saga", Detail: e.err}
		t.move(i, e, shard.StateCancelled, false)
		return e.outcome(shard.OK, false)
	}
	if e.state == shard.StateFailed {
		e.clearError()
		t.rec = shard.Record{Verb: shard.VerbSaga, Detail: step.String() + " is " + state.String()}
		t.move(i, e, shard.StateRollingBack, false)
	}
	e.x.Next++
	t.advance(i, e)
	return e.outcome(shard.OK, false)
}

// Saga rolls back the steps of a session one at a time, in the given order.
//
//codec:text Reason
type Saga struct {
	ID             shard.TaskID
	Fleet, Session string
	Steps          []shard.TaskID
	By, Reason     string
	Cause          shard.TaskID // the failed step that triggered the saga; zero: requested by a person
}

// SagaAsk requests a session rollback. It is an outbox message that no shard applies: the
// delivering node collects the session's steps and proposes a Saga.
type SagaAsk struct {
	Fleet, Session string
	Cause          shard.TaskID
}

// StepEnded notifies a saga of a step's final state.
type StepEnded struct {
	Saga, Step shard.TaskID
	State      shard.State // 0: the task does not exist
	Stuck      bool        // the step's rollback failed
}

// Watch asks a task's shard to notify a dependent task when the task finishes.
type Watch struct{ ID, Dependent shard.TaskID }

// Dependency notifies task ID of the final state of its dependency On.
type Dependency struct {
	ID, On shard.TaskID
	State  shard.State // 0: the dependency does not exist
}
