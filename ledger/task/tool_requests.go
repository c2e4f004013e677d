package task

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A tool call that needs approval leaves a request, which is an action of its own, and gives its caller an error. The
// handler may catch that error. If its attempt fails instead, no retry can succeed before a person decides, which may
// take days. The proxy therefore stores the request with the calling task before it responds. Since format 7:
//
//   - An attempt that fails while it has requests is not counted. The task then waits for them as dependencies, so the
//     wait needs no timer, crosses shards and is repaired after a restore.
//   - The wait ends as soon as any request no longer awaits approval. The ledger reads the request's state when the
//     wait begins, so it cannot miss an earlier decision.
//   - The requests belong to one attempt. Any other end of that attempt, and the end of the wait, forgets them.

// ToolCall says whether an action stands for a tool call through the credential proxy.
type ToolCall uint8

// The kinds of tool calls.
const (
	NoToolCall          ToolCall = iota
	ToolCallWithoutTask          // its agent holds no task
	ToolCallOfTask
)

// MaxToolRequests limits the requests for which a task waits. Its next attempt repeats the others.
const MaxToolRequests = MaxAfter

// NoteToolRequest tells a held task that one of its tool calls awaits approval.
type NoteToolRequest struct {
	ID, Request shard.TaskID
	Decided     bool // the attempt has since seen the decision, so the request explains no failure
}

func (t *Tasks) noteToolRequest(c *NoteToolRequest) shard.Outcome {
	if c.Request.IsZero() || c.Request == c.ID {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the request must be another task"}
	}
	i, e := t.find(c.ID)
	if e == nil {
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	}
	mayBeHeld := e.state == shard.StateReady || e.state == shard.StateRunning
	if !mayBeHeld || e.guarantee == shard.BestEffort {
		return e.outcome(shard.NotDue, false)
	}
	requests := e.x.toolRequests()
	at := slices.Index(requests, c.Request)
	switch {
	case c.Decided && at >= 0:
		requests = slices.Concat(requests[:at], requests[at+1:])
		t.rec = shard.Record{Verb: shard.VerbStep, Detail: fmt.Sprintf("its tool call %s was decided", c.Request)}
	case !c.Decided && at < 0 && len(requests) < MaxToolRequests:
		requests = append(slices.Clip(requests), c.Request)
		t.rec = shard.Record{Verb: shard.VerbStep, Detail: fmt.Sprintf("its tool call %s awaits approval", c.Request)}
	default:
		return e.outcome(shard.OK, true)
	}
	if e.x == nil {
		e.x = new(Txn)
	}
	e.x.ToolRequests = requests
	t.touch(i, e)
	t.record(e, e.state, e.state)
	return e.outcome(shard.OK, false)
}

func (x *Txn) toolRequests() []shard.TaskID {
	if x == nil {
		return nil
	}
	return x.ToolRequests
}

// WaitsForToolApproval reports whether Waits holds requests for the approval of tool calls. x may be nil.
func (x *Txn) WaitsForToolApproval() bool {
	return len(x.toolRequests()) > 0 && slices.Equal(x.Waits, x.ToolRequests)
}

// waitForToolRequests ends a failed attempt that has requests, and reports whether it did. The caller sets t.rec.
func (t *Tasks) waitForToolRequests(i uint32, e *entry, q Inquiry, settled bool) bool {
	failed := q.Observed == ObservedFailure || q.Observed == ObservedUnknown
	if !failed || len(e.x.toolRequests()) == 0 {
		return false
	}
	plan := t.planUncaught(e, true)
	repeatsStep := plan != nil && len(plan.failures) > 0 // a holder asks for no retry once a step's own tries are over
	wentOn := plan != nil && len(plan.later) > 0
	if wentOn || q.NoRetry && !repeatsStep {
		return false
	}
	e.ended = q.Observed.ending()
	e.notBefore = q.RetryMillis
	e.x.Waits = slices.Clone(e.x.ToolRequests)
	if settled {
		t.rec.Verb = shard.VerbRelease
	}
	first := len(t.events)
	t.endAttemptAs(i, e, shard.StateSubmitted, plan, settled)
	for k := first; k < len(t.events); k++ {
		if event := &t.events[k]; event.ID == e.id && event.Agent != "" {
			event.Said = SaidReleased
			event.Excused = true
		}
	}
	t.awaitAgain(e)
	return true
}

// endToolWait lets a task that waits for approvals run again. The caller sets t.rec.
func (t *Tasks) endToolWait(i uint32, e *entry) shard.Outcome {
	e.x.Waits = nil
	t.move(i, e, t.waitingState(e), false)
	return e.outcome(shard.OK, false)
}

// forgetToolRequests follows a change of state. The outcome of an unknown attempt is still open.
func (e *entry) forgetToolRequests() {
	waits := e.state == shard.StateSubmitted && e.x.WaitsForToolApproval()
	if !waits && e.state != shard.StateUnknown {
		e.x.ToolRequests = nil
	}
}

// decidedFor returns the task that has created the action e, if e no longer awaits approval, or else zero. That task
// is older than e, so it can only watch e as a request.
func (t *Tasks) decidedFor(e *entry) shard.TaskID {
	isAction := e.x != nil && e.x.Terms.Self
	if !isAction || t.journal.Rules < shard.Format7 || e.state == shard.StateAwaitingApproval {
		return shard.TaskID{}
	}
	var v specView
	v.readScheduling(new(wire.NewReader(e.spec)))
	return createdIn(v.provenance)
}

// notifyCaller wakes the task that waits for the approval of e. A request that finishes notifies all its watchers.
func (t *Tasks) notifyCaller(e *entry) {
	caller := t.decidedFor(e)
	if at := slices.Index(e.x.Watchers, caller); at >= 0 && !caller.IsZero() {
		e.x.Watchers = slices.Concat(e.x.Watchers[:at], e.x.Watchers[at+1:])
		t.notifyDependent(caller, e.id, e.state)
	}
}
