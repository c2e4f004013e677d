package task

import (
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// UndoChild is the cross-shard message with which a rollback descends to a finished child, and its response. The child
// runs its own undo steps. Since format 5.
type UndoChild struct {
	Parent, Child shard.TaskID
	Whole         bool   // an undo task of the parent has undone the child, with all effects below it
	Done          bool   // this is the response
	Round         uint32 // the child's [Recovery].Rollbacks when it completed; see also descendAgain
}

func (t *Tasks) sendUndoChild(c *UndoChild) {
	shard := c.Child.Shard()
	if c.Done {
		shard = c.Parent.Shard()
	}
	if shard != t.shard {
		t.outbox.send(shard, c)
		return
	}
	t.undoChild(c)
}

func (t *Tasks) undoChild(c *UndoChild) shard.Outcome {
	if c.Done {
		return t.childUndone(c)
	}
	if c.Whole && t.journal.Rules >= shard.Format9 {
		t.descendAgain(c)
	}
	return t.serveUndoRequest(c)
}

// descendAgain passes a request on to the children of a task that its sender has already undone. A rollback descends to a
// failed child before its claims, and so leaves the shared effects below that child alone. After the undo task it descends
// again, and those that it has won must become rolled_back, or their next call would wait forever.
//
// Round counts the hops, because calls with keys can form a cycle.
func (t *Tasks) descendAgain(c *UndoChild) {
	_, e := t.find(c.Child)
	if e == nil || !e.wasUndone() || !e.recovery().Undone || e.recovery().sharing.undoer != c.Parent || c.Round >= maxProbeHops {
		return
	}
	var children []shard.TaskID
	t.stepRows.each(e, func(s *Step) {
		if s.Kind == StepChild && s.Undone && s.childRound != givenUpRound && !s.didNotHappen() {
			children = append(children, s.Child)
		}
	})
	for _, child := range children {
		t.sendUndoChild(&UndoChild{Parent: c.Child, Child: child, Whole: true, Round: c.Round + 1})
	}
}

// serveUndoRequest responds to a request, or starts the rollback for which the response waits.
func (t *Tasks) serveUndoRequest(c *UndoChild) shard.Outcome {
	i, e := t.find(c.Child)
	if e == nil && c.Whole {
		t.undoTombstone(c)
	}
	if e == nil || !e.needsUndo(c) {
		t.sendUndoChild(&UndoChild{Parent: c.Parent, Child: c.Child, Whole: c.Whole, Round: c.Round, Done: true})
		return shard.Outcome{ID: c.Child}
	}
	if i == 0 {
		i, e = t.keep(e)
	}
	r := e.recoveryForUpdate()
	if request := string(wire.AppendBytes(nil, c.Append(nil))); !strings.Contains(r.undo.requests, request) {
		r.undo.requests += request
	}
	if t.journal.Rules >= shard.Format6 && c.Whole {
		r.sharing.undoer = c.Parent
	}
	t.touch(i, e)
	if e.state.Terminal() && !e.stuck() {
		r.Undone = r.Undone || c.Whole
		r.undo.planned = false
		t.undoSteps(i, e, "ledger", "step of "+c.Parent.String())
	}
	return e.outcome(shard.OK, false)
}

// needsUndo reports whether the response to a request must wait for a rollback of the task.
func (e *entry) needsUndo(c *UndoChild) bool {
	switch r := e.recovery(); {
	case !c.Whole && c.Round != r.Rollbacks: // a late duplicate; the task has been retried since
		return false
	case e.leavesToOthers(c):
		return false
	case e.stuck() || !e.state.Terminal():
		return r.UndoCause != 0
	default:
		return e.hasUndos() || c.Whole && !r.Undone
	}
}

// answerUndoRequests handles the requests that have waited for a task's rollback.
func (t *Tasks) answerUndoRequests(e *entry) {
	if e.state != shard.StateRolledBack || e.recovery().undo.requests == "" {
		return
	}
	u := &e.steps.recovery.undo
	r := wire.NewReader([]byte(u.requests))
	u.requests = ""
	for len(r.Rest()) > 0 {
		t.serveUndoRequest(mustRead(DecodeCommand(r.Bytes())).(*UndoChild))
	}
}

// leavesToOthers reports whether a request concerns a shared child that its sender has not claimed.
func (e *entry) leavesToOthers(c *UndoChild) bool {
	if e.claimed() {
		return c.Whole && e.recovery().sharing.undoer != c.Parent
	}
	shared := e.recovery().sharing.callers != "" && e.sharedBeyond(c.Parent)
	return c.Whole && shared
}

// undoTombstone marks an evicted task as undone, so that its key no longer stands for an effect that has happened.
func (t *Tasks) undoTombstone(c *UndoChild) {
	e := t.findTombstone(c.Child)
	if e == nil || e.state != shard.StateCompleted && !e.awaitsUndo() || e.leavesToOthers(c) {
		return
	}
	var waiting []parentStep
	t.updateChild(c.Child, func(e *entry, _ bool) {
		r := e.recoveryForUpdate()
		*r = Recovery{UndoCause: shard.StateCompleted, Undone: true}
		e.state = shard.StateRolledBack
		if t.journal.Rules >= shard.Format6 {
			r.sharing.undoer = c.Parent
			waiting = e.steps.parents
			e.steps.parents = nil
		}
	})
	for _, p := range waiting {
		t.sendReport(t.reportOf(t.findTombstone(c.Child), p.StepRef))
	}
}

// awaitedUndoChild returns the request whose response a rollback waits for, or nil.
func (t *Tasks) awaitedUndoChild(e *entry) *UndoChild {
	u := e.recovery().undo
	if !e.undoing() || !u.busy {
		return nil
	}
	s := mustRead(t.stepRows.at(e, u.first().seq))
	if s == nil || s.Kind != StepChild {
		return nil
	}
	return &UndoChild{Parent: e.id, Child: s.Child, Whole: u.first().target == wholeChild, Round: s.childRound}
}

func (t *Tasks) childUndone(c *UndoChild) shard.Outcome {
	i, e := t.find(c.Parent)
	if e == nil {
		return shard.Outcome{Code: shard.NotDue, ID: c.Parent}
	}
	request := *c
	request.Done = false
	if awaited := t.awaitedUndoChild(e); awaited == nil || *awaited != request {
		return e.outcome(shard.OK, true)
	}
	e.steps.recovery.undo.pop()
	t.touch(i, e)
	t.todo = append(t.todo, e.id)
	return e.outcome(shard.OK, false)
}

// afterChild continues the rollback that has waited for a child. It starts one if the child has completed with undo
// steps although its parent had ended.
func (t *Tasks) afterChild(i uint32, e *entry) {
	switch {
	case e.undoing() && !t.hasAttachedChild(e):
		t.todo = append(t.todo, e.id)
	case e.retryable() && e.state != shard.StateRolledBack && e.hasUndos():
		t.undoSteps(i, e, "ledger", "a child has completed")
	}
}

// childShared is the code of a [ChildReport] about a released child that goes on, because others need it.
const childShared = "shared"

// reconcileUndo tells a shard which of its effects were undone, and repeats the action that a rollback waits for.
func (t *Tasks) reconcileUndo(e *entry, g *gap) {
	if !g.own && e.everUndone() {
		t.stepRows.each(e, func(s *Step) {
			if s.Effect && s.Undone && s.childRound != givenUpRound && g.affects(s.Child) {
				t.outbox.send(g.Shard, &UndoChild{Parent: e.id, Child: s.Child, Whole: true})
			}
		})
	}
	if !e.undoing() {
		return
	}
	if claim := t.awaitedClaim(e); claim != nil { // it may have been at any shard
		t.outbox.send(claim.Child.Shard(), claim)
		return
	}
	switch c := t.awaitedUndoChild(e); {
	case c != nil && g.affects(c.Child):
		t.outbox.send(c.Child.Shard(), c)
	case c == nil && e.recovery().undo.busy && t.missing(e.x.Rollback):
		t.startUndoItem(t.find(e.id))
	default:
		t.todo = append(t.todo, e.id)
	}
}

// everUndone reports whether a rollback of the task's steps has begun in any of its runs.
func (e *entry) everUndone() bool { return e.recovery().UndoCause != 0 || e.recovery().Rollbacks > 0 }
