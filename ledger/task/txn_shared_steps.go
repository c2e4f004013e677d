package task

import (
	"slices"

	"github.com/quorate/quorate/ledger/shard"
)

// A session's rollback lists every task of the session, including the children of its workflows. A workflow of another
// session may share such a step, or an ancestor of it. Since format 6, the step therefore polls those callers before the
// saga cancels or undoes it, and stays as it is if one relies on it.
//
// The poll uses [UndoClaim] messages with a Session. Workflow is the step, Caller the saga, and Child the step or the
// ancestor whose callers are asked. Each answer returns to the step, which numbers the questions in Round, so that a
// repeated message does not start a second poll. A creator is not asked, because it has put its child into the session.

// sagaPoll is the state of a step's poll.
type sagaPoll struct {
	saga  shard.TaskID // zero: there is no poll
	round uint32
}

func (e *entry) pollsForSaga() bool { return !e.recovery().sharing.poll.saga.IsZero() }

// needsSagaPoll reports whether a saga would cancel or undo a task that a workflow has called.
func (t *Tasks) needsSagaPoll(e *entry) bool {
	if t.journal.Rules < shard.Format6 || len(e.callers()) == 0 || e.session() == "" {
		return false
	}
	switch {
	case e.stuck(), e.claimed(), e.x != nil && e.x.Undo:
		return false
	case e.state == shard.StateCompleted:
		return e.hasUndos() || e.x.keepsInput()
	}
	return e.hasResultOrMayGetOne()
}

// beginSagaPoll starts or restarts a step's poll.
func (t *Tasks) beginSagaPoll(id, saga shard.TaskID) {
	var previous shard.TaskID
	t.updateChild(id, func(e *entry, _ bool) {
		s := &e.recoveryForUpdate().sharing
		previous = s.poll.saga
		s.poll.saga = saga
		s.submitterLeft = true
	})
	t.askForSaga(id, id, 0)
	if !previous.IsZero() && previous != saga {
		t.notifySaga(previous, id, shard.StateRollingBack, false) // cancel the previous saga
	}
}

// askForSaga sends the next question of a step's poll. It always uses the outbox, so that the saga is not reentered.
func (t *Tasks) askForSaga(id, child shard.TaskID, depth uint32) {
	c := &UndoClaim{Stage: claimRequest, Workflow: id, Child: child, Item: depth}
	t.updateChild(id, func(e *entry, _ bool) {
		p := &e.steps.recovery.sharing.poll
		p.round++
		c.Caller, c.Round, c.Session = p.saga, p.round, e.session()
	})
	t.outbox.send(child.Shard(), c)
}

// reconcileSagaPoll restarts a poll, whose message may have been at any shard.
func (t *Tasks) reconcileSagaPoll(e *entry, _ *gap) {
	if e.pollsForSaga() {
		t.askForSaga(e.id, e.id, 0)
	}
}

// nextToAsk returns a caller other than the creator that has not given the task up, or zero.
func (e *entry) nextToAsk() shard.TaskID {
	list, creator := e.callers(), e.creator()
	if k := slices.IndexFunc(list, func(c caller) bool { return c.state == callerRelies && c.id != creator }); k >= 0 {
		return list[k].id
	}
	return shard.TaskID{}
}

// judgeForSaga handles a poll's message at its Child. In a claimGranted, At is the next Child, or zero after the last.
func (t *Tasks) judgeForSaga(c *UndoClaim) {
	next := *c
	next.Stage, next.At = claimGranted, shard.TaskID{}
	_, e := t.findPruned(c.Child)
	switch {
	case e == nil, !e.hasResultOrMayGetOne(), e.session() != c.Session:
	case c.Stage == claimKept && c.TooDeep:
		next.Stage = claimTooDeep
	case c.Stage == claimKept:
		next.Stage, next.Rival = claimDenied, c.Asked
	case c.Stage == claimLeft:
		next.At = c.Child
		t.updateChild(c.Child, func(e *entry, _ bool) {
			list := e.callers()
			noteLeft(list, c)
			e.recoveryForUpdate().sharing.setList(list)
		})
	case !e.nextToAsk().IsZero():
		next.Stage, next.Asked, next.Via = claimProbe, e.nextToAsk(), c.Child
		next.At = next.Asked
	case e.recovery().sharing.overflow:
		next.Stage = claimTooManyCallers
	case c.Item < maxProbeHops:
		next.At = e.creator()
		next.Item++
	}
	t.sendClaim(&next)
}

// sagaPollAnswered continues a step's poll, or acts on its result.
func (t *Tasks) sagaPollAnswered(c *UndoClaim) {
	id, saga := c.Workflow, c.Caller
	_, e := t.find(id)
	switch {
	case e == nil:
		t.notifySaga(saga, id, 0, false)
		return
	case e.recovery().sharing.poll != sagaPoll{saga, c.Round}:
		return
	case c.Stage == claimGranted && !c.At.IsZero():
		t.askForSaga(id, c.At, c.Item)
		return
	case c.Stage == claimGranted && t.needsSagaPoll(e) && !e.nextToAsk().IsZero(): // it has called during the poll
		t.askForSaga(id, id, 0)
		return
	}
	t.updateChild(id, func(e *entry, _ bool) { e.steps.recovery.sharing.poll.saga = shard.TaskID{} })
	if c.Stage == claimGranted {
		if o, over := t.undoPolledStep(id, saga, "saga"); over {
			t.notifySaga(saga, id, o.State, o.Code == shard.Irreversible && o.State == shard.StateFailed)
		}
		return
	}
	_, e = t.find(id)
	if c.Stage == claimDenied {
		t.rec = shard.Record{Verb: shard.VerbStep, Actor: "saga", Detail: "skipped the rollback of its session: it is " + undoSharedPrefix + c.Rival.String()}
		t.record(e, e.state, e.state)
	} else {
		t.rec = shard.Record{Actor: "saga", Detail: shard.VerbRollback}
		t.recordRejection(e, shard.Irreversible)
	}
	t.notifySaga(saga, id, shard.StateCompleted, false) // the state of an open step would cancel the saga
}
