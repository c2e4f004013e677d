package task

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Shards lose their history at different moments: survivors lag by different amounts, a salvaged log affects only
// some, and a backup that involves older nodes copies them one after another. A message that was acknowledged between
// two of those moments is in neither shard. Either end of a link may therefore be ahead of the other, or missing.
//
// The repair needs no comparison. The shard that lost history and all others repeat the requests that still await
// a response, and the receiver responds from the state that it has. Invariants:
//
//   - Every kind of cross-shard message belongs to an entry of links. outbox.send rejects any other.
//   - A repair is harmless on an intact link, so it may be repeated.
//   - The result does not depend on which finished tasks are in memory.

// link is a relation between shards.
type link struct {
	messages []wire.Kind
	task     func(*Tasks, *entry, *gap) // repairs one task's end of the link; see linkedTasks
	shard    func(*Tasks, *gap)         // repairs the state that belongs to no task
}

// links returns every kind of link. It is a function because the repairs send messages themselves.
func links() []link {
	return []link{
		{messages: []wire.Kind{kindSpawn, kindChildReport, kindChildRelease}, task: (*Tasks).reconcileChildren},
		{task: (*Tasks).reconcileSuccessors},
		{messages: []wire.Kind{kindWatch, kindDependency}, task: (*Tasks).reconcileDependencies},
		{messages: []wire.Kind{kindRollback, kindStepEnded}, task: (*Tasks).reconcileSaga},
		{messages: []wire.Kind{kindSagaAsk}, task: (*Tasks).reconcileSagaRequest},
		{messages: []wire.Kind{kindLimitUse, kindLimitGrant, kindLimitRecount, kindLimitHolders}, shard: (*Tasks).reconcileSlots},
		{task: (*Tasks).reconcileHooks},
		{messages: []wire.Kind{kindUndoChild, kindUndoClaim}, task: (*Tasks).reconcileUndo},
		{task: (*Tasks).reconcileClaim},
		{task: (*Tasks).reconcileSagaPoll},
	}
}

// reconciled marks the kinds of command that a shard may send to another.
var reconciled = [256]bool{kindReconcile: true}

func init() {
	for _, l := range links() {
		for _, k := range l.messages {
			reconciled[k] = true
		}
	}
}

// Reconcile is the cross-shard message that the sending shard has lost the history between two times. Since format 4.
type Reconcile struct {
	Shard                uint32
	FromMillis, ToMillis int64
}

// gap is the loss that a repair responds to.
type gap struct {
	Reconcile
	own      bool             // this shard lost the history, so all of its links are affected
	spawning map[StepRef]bool // the steps whose Spawn is still in the outbox
}

func (g *gap) affects(other shard.TaskID) bool { return g.own || other.Shard() == g.Shard }

func (t *Tasks) newGap(c Reconcile) *gap {
	g := &gap{Reconcile: c, own: c.Shard == t.shard, spawning: map[StepRef]bool{}}
	t.outbox.eachPendingSpawn(func(_ *Letter, c *Spawn) { g.spawning[c.StepRef] = true })
	return g
}

// peerLostHistory repairs the links with a shard that has lost history.
func (t *Tasks) peerLostHistory(c *Reconcile) shard.Outcome {
	t.restoredAt = max(t.restoredAt, c.ToMillis)
	t.saveLosses()
	t.startTrackingOrigins()
	t.reconcile(*c, t.linkedTasks(true))
	return shard.Outcome{}
}

func (t *Tasks) reconcile(c Reconcile, tasks []shard.TaskID) {
	g := t.newGap(c)
	for _, l := range links() {
		if l.shard != nil {
			l.shard(t, g)
			continue
		}
		for _, id := range tasks {
			i, e := t.find(id)
			if i == 0 {
				e = new(*e) // the next find overwrites the original
			}
			l.task(t, e, g)
		}
	}
}

// linked reports whether a task may have a link that needs repair.
func (e *entry) linked() bool {
	if !e.state.Terminal() || e.everUndone() || e.awaitsUndo() || e.pollsForSaga() {
		return e.x != nil || e.steps != nil
	}
	return e.steps != nil && len(e.steps.open) > 0 || e.outlived() || e.x != nil && (e.x.Role == RoleSaga || e.mayRequestSaga())
}

// linkedTasks returns the linked tasks in ID order, optionally with the finished ones.
func (t *Tasks) linkedTasks(finished bool) (ids []shard.TaskID) {
	for x := range t.indexedAfter(shard.TaskID{}) {
		if e := x.entry; e == nil && x.stub.has(traitLinked) || e != nil && e.linked() && (finished || !e.state.Terminal()) {
			ids = append(ids, x.id)
		}
	}
	if !finished {
		return ids
	}
	var bad error
	from, to := prefixRange(prefixEnded)
	err := t.cold.Scan(from, to, func(key, value []byte) bool {
		if len(key) != rowKeySize || len(value) > 0 && value[0] == wire.RowVersion || t.byID.find((*[16]byte)(key[1:])) != 0 {
			return true
		}
		var w row
		if bad = w.decode(shard.TaskID(key[1:]), value); bad == nil && w.e.linked() {
			ids = append(ids, shard.TaskID(key[1:]))
		}
		return bad == nil
	})
	slices.SortFunc(ids, shard.TaskID.Compare)
	return mustRead(ids, cmp.Or(err, bad))
}

// missing reports whether id names a task of this shard that does not exist.
func (t *Tasks) missing(id shard.TaskID) bool {
	if id.IsZero() || id.Shard() != t.shard {
		return false
	}
	_, e := t.find(id)
	return e == nil
}

// historyLost is the code of a [ChildReport] about a missing child, and the reason of a [Rollback] that was
// already performed in the lost history.
const historyLost = "history_lost"

// reconcileChildren subscribes to a task's open children again, and reminds its parents of it, so that those that
// have finished release it.
func (t *Tasks) reconcileChildren(e *entry, g *gap) {
	if e.steps == nil {
		return
	}
	for _, p := range e.steps.parents {
		if g.affects(p.Parent) && p.Parent.Shard() != t.shard {
			t.outbox.send(p.Parent.Shard(), &ChildReport{StepRef: p.StepRef, Child: e.id, State: StepOpen})
		}
	}
	for _, o := range e.steps.open {
		s := mustRead(t.stepRows.at(e, o.seq))
		if s == nil || s.Kind != StepChild {
			continue
		}
		switch ref := (StepRef{e.id, s.Name, s.First}); {
		case g.spawning[ref]:
		case s.Child.IsZero() && s.OpenMillis <= g.ToMillis: // the step does not even know the child's shard
			t.outbox.send(t.shard, lostChild(ref, s.Child))
		case !s.Child.IsZero() && g.affects(s.Child):
			t.outbox.send(s.Child.Shard(), &Spawn{StepRef: ref, Child: s.Child, Restored: true})
		}
	}
}

// outlived reports whether a step of a completed task may have changed since, which only that of a child does.
func (e *entry) outlived() bool { return e.hasSteps() && e.reopenable() && e.updated > e.completed }

// reconcileSuccessors looks for the detached children that outlived a task and completed in another shard's lost
// history. Such a child may have created the next task of a loop, which would otherwise end silently. The parent has
// not used its result, so it can be repeated. A shard that has lost everything would repeat too much.
func (t *Tasks) reconcileSuccessors(e *entry, g *gap) {
	if g.own || g.FromMillis == 0 || !e.outlived() || e.updated < g.FromMillis {
		return
	}
	t.stepRows.each(e, func(s *Step) {
		if s.Detached && !s.Unreached && !s.Effect && s.State == StepDone && g.affects(s.Child) && s.Millis > e.completed && s.Millis >= g.FromMillis {
			t.outbox.send(g.Shard, &Spawn{StepRef: StepRef{e.id, s.Name, s.First}, Child: s.Child, Restored: true})
		}
	})
}

// lostSuccessor reports whether a child that reconcileSuccessors looked for is missing, and e can still create it.
func (e *entry) lostSuccessor(s *Step, c *ChildReport) bool {
	return c.Code == historyLost && c.Child == s.Child && s.Detached && s.State == StepDone && (e.reopenable() || !e.state.Terminal())
}

func lostChild(ref StepRef, child shard.TaskID) *ChildReport {
	return &ChildReport{StepRef: ref, Child: child, State: StepFailed, Code: historyLost, Error: "the child was lost with a part of the history"}
}

// childLost deletes the step of a missing child. Only the parent's handler has the child's request, so the parent runs
// again and repeats the step. A child with an idempotency key that does exist is found by that key.
func (t *Tasks) childLost(i uint32, e *entry, s *Step) {
	t.deleteStep(e, s)
	t.rec = shard.Record{Verb: shard.VerbClusterRestored, Detail: t.recordText("the child of step " + s.Name + " was lost")}
	t.record(e, e.state, e.state)
	t.runAgainFor(i, e, s)
}

// runAgainFor runs a task again, so that it repeats a step that was open.
func (t *Tasks) runAgainFor(i uint32, e *entry, s *Step) {
	e.steps.seq++ // an open sleep is no longer the latest change; see slept
	t.touch(i, e)
	t.noteStepChange(e.id)
	switch {
	case e.suspended():
		e.steps.stopWaiting()
		t.resume(i, e, true)
	case !e.state.Terminal(): // a late result or a passed check can complete even a waiting task
		e.steps.lost = append(e.steps.lost, s.Name)
	case s.Detached:
		t.reopen(i, e)
	}
}

// reopenable reports whether a task has completed, may run again, and still has its input and step values.
func (e *entry) reopenable() bool {
	return e.state == shard.StateCompleted && e.guarantee == shard.AtLeastOnce && e.ended != endErased && e.trimmed() == nil
}

// reopen runs a completed task again, so that it creates a lost child. It reports whether that is possible.
func (t *Tasks) reopen(i uint32, e *entry) bool {
	e.steps.lost = nil
	if !e.reopenable() {
		return false
	}
	t.setResult(e, nil)
	e.deadline, e.steps.forgiven = 0, e.attempts
	t.rec = shard.Record{Verb: shard.VerbRetry, Actor: "ledger", Detail: "to create a lost child again"}
	t.move(i, e, t.waitingState(e), false)
	return true
}

// reconcileDependencies asks for the outcome of a task's dependencies again. A missing one fails the task.
func (t *Tasks) reconcileDependencies(e *entry, g *gap) {
	if e.x == nil || e.state != shard.StateSubmitted { // an unknown task asks once it is verified
		return
	}
	for _, id := range slices.Clone(e.x.Waits) {
		if g.affects(id) && id.Shard() != t.shard || t.missing(id) {
			t.await(e, id)
		}
	}
}

// reconcileSaga repeats the rollback that a saga waits for, and tells a shard which rollbacks it has forgotten.
func (t *Tasks) reconcileSaga(e *entry, g *gap) {
	if e.x == nil || e.x.Role != RoleSaga {
		return
	}
	duringGap := !g.own && e.created <= g.ToMillis && (!e.state.Terminal() || e.completed >= g.FromMillis)
	for k, step := range e.x.Steps {
		switch {
		case !g.affects(step):
		case k < int(e.x.Next) && duringGap:
			t.outbox.send(step.Shard(), &Rollback{ID: step, By: "saga", Reason: historyLost, Saga: e.id})
		case k == int(e.x.Next) && (e.state == shard.StateRollingBack || e.state == shard.StateFailed):
			t.outbox.send(step.Shard(), &Rollback{ID: step, By: "saga", Saga: e.id})
		}
	}
}

// alreadyUndone records a rollback that the lost history performed, unless the task has run since.
func (t *Tasks) alreadyUndone(c *Rollback) {
	i, e := t.find(c.ID)
	if e == nil || e.x == nil || !e.x.Terms.Rollback.Declared() || e.ended == endErased || e.epoch > t.losses.Last().EpochFloor ||
		e.state != shard.StateCompleted && e.state != shard.StateUnknown && e.state != shard.StateRollingBack {
		return
	}
	if e.state == shard.StateRollingBack && !t.dropUndo(e) {
		return
	}
	if i == 0 {
		i, e = t.keep(e)
	}
	t.settle(e)
	e.close()
	t.rec = shard.Record{Verb: shard.VerbRolledBack, Epoch: e.epoch, Detail: "by " + c.Saga.String() + ", in the lost history"}
	t.move(i, e, shard.StateRolledBack, false)
}

// A failure requests its session's rollback again only if it was recent. The saga of an older one may have been evicted,
// and a second saga would undo the session's later work.
const (
	sagaDeliveryMillis = 60_000    // before the gap: the request may have been in transit
	sagaRecentMillis   = 3_600_000 // before the end of this shard's own history
)

func (t *Tasks) reconcileSagaRequest(e *entry, g *gap) {
	end := g.ToMillis
	if own := t.losses.Last(); own.ToMillis >= g.FromMillis && own.FromMillis > 0 {
		end = own.FromMillis
	}
	if e.x != nil && t.requestsSaga(e) && !g.own && e.completed >= max(g.FromMillis-sagaDeliveryMillis, end-sagaRecentMillis) {
		t.outbox.send(t.shard, &SagaAsk{Fleet: e.class.fleet, Session: e.session(), Cause: e.id})
	}
}

// reconcileSlots repeats the requests and grants that another shard may have forgotten. That shard has
// already discarded its own; see limitTable.resetAfterRestore.
func (t *Tasks) reconcileSlots(g *gap) {
	if g.own {
		return
	}
	for _, i := range t.limitedTasks() {
		switch e := t.slab.at(i); {
		case e.x.Terms.Limit.Home != g.Shard:
		case e.x.Slot.State == SlotWaiting:
			t.outbox.send(g.Shard, e.slotRequest(e.x.Slot.asking()))
		default:
			t.outbox.send(g.Shard, e.slotRequest(LimitHold))
		}
	}
	t.limits.repeatGrants(false, func(q *request) bool {
		return g.affects(q.id) && (q.state == requestGranted || q.state == requestLeased)
	})
}

// reconcileHooks replaces a verify or rollback task whose damaged row was skipped.
func (t *Tasks) reconcileHooks(e *entry, _ *gap) {
	switch {
	case e.state == shard.StateUnknown && e.x.Asked && !e.x.Inquiry.Happened && t.missing(e.x.Verify):
		e.x.Verify = t.hook(e, RoleVerify)
	case e.state == shard.StateRollingBack && !e.undoing() && t.missing(e.x.Rollback):
		e.x.Rollback = t.hook(e, RoleRollback)
	default:
		return
	}
	t.touch(t.find(e.id))
}
