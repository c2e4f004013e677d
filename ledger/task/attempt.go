package task

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/internal/enum"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Since format 3.
const (
	kindEndAttempt     wire.Kind = 200
	kindDeclareFormat3 wire.Kind = 201 // a Declare whose terms name a verifier or limit an attempt
)

const kindEndAttemptInOutage wire.Kind = 214 // since Format6

// Observed is the holder's account of how an attempt ended without a result.
type Observed uint8

// The observations.
const (
	ObservedFailure Observed = iota + 1 // the handler reported a failure
	ObservedUnknown                     // exception, timeout, abort or unanswered request
	ObservedRelease                     // the holder gives the task back; no attempt is used
)

// Verb returns the verb of the observation's audit record.
func (o Observed) Verb() string {
	return enum.Name([]string{"", shard.VerbFail, shard.VerbDoubt, shard.VerbRelease}, uint8(o))
}

// ending returns the value that identifies a duplicate of this report.
func (o Observed) ending() ending {
	switch o {
	case 0:
		return endSettled
	case ObservedRelease:
		return endReleased
	}
	return endFailed
}

// EndAttempt is a holder's report that its attempt ended without a result. The holder
// states what it observed, and the ledger decides whether the task may run again.
// Since format 3, which decides [Fail] and [Doubt] by the same rules.
type EndAttempt struct {
	Fail
	Observed    Observed
	NotDone     bool  // the holder is certain that the effect did not happen
	DelayMillis int64 // minimum wait before the next attempt; with ObservedUnknown, the effect may happen until then
	Throttled   bool  // a budget or rate limit rejected a call of the attempt, which is not the holder's fault
	Outage      bool  // a service that the attempt called is unavailable; since format 6

	// With Outage: if not 0, the retries in an outage of a hook, or of a task with the default policy.
	OutageLimit uint32

	Cause      cause.Code // set by the node, never by the holder; the default is Reported. Since format 7
	SpentLimit SpentLimit // required with the cause BudgetSpent
}

func (c *EndAttempt) CommandKind() wire.Kind {
	if c.Outage {
		return kindEndAttemptInOutage
	}
	return kindEndAttempt
}

// Append implements Command.
func (c *EndAttempt) Append(dst []byte) []byte {
	head := len(dst)
	dst = c.Fail.Append(dst)
	dst[head+1] = uint8(c.CommandKind()) // in place of kindFail
	dst = append(dst, uint8(c.Observed))
	dst = wire.AppendBool(wire.AppendInt(wire.AppendBool(dst, c.NotDone), c.DelayMillis), c.Throttled)
	if c.Outage {
		dst = wire.AppendUint(dst, uint64(c.OutageLimit))
	}
	if c.Cause != cause.None {
		dst = append(dst, uint8(c.Cause))
	}
	if c.Cause == cause.BudgetSpent {
		dst = c.SpentLimit.append(dst)
	}
	return dst
}

func (c *EndAttempt) read(r *wire.Reader) {
	c.Fail.read(r)
	c.Observed, c.NotDone, c.DelayMillis, c.Throttled = Observed(r.U8()), r.Bool(), r.Int(), r.Bool()
	c.Outage = wire.Kind(r.Data[1]) == kindEndAttemptInOutage
	if c.Outage {
		c.OutageLimit = r.Uint32()
	}
	if r.Err == nil && len(r.Rest()) > 0 {
		c.Cause = readCause(r)
	}
	if c.Cause == cause.BudgetSpent {
		c.SpentLimit = readSpentLimit(r)
	}
}

// needsEvidence reports whether a report alone is insufficient to run the task again.
func (t *Tasks) needsEvidence(e *entry, c *EndAttempt) bool {
	if e.guarantee != shard.ExactlyOnce {
		return false
	}
	trustsHolder := t.journal.Rules < shard.Format6 && !e.x.Terms.Verifiable() // as old logs were applied
	if c.NotDone {                                                             // the receiver of a handoff cannot vouch for the sender's attempt
		return !trustsHolder && slices.ContainsFunc(e.x.Handoffs, func(h Handoff) bool { return h.State == HandoffAccepted && h.Epoch == e.epoch })
	}
	return c.Observed != ObservedFailure || !trustsHolder
}

// notDoneAdvice ends the error of an effect whose failure nothing can verify.
const notDoneAdvice = " (not retried, because the effect may have happened; if it certainly did not, report not_done, or list the exit code in --not-done-exit)"

// failedUnverifiably reports whether the holder of an unknown effect without a verifier has reported a failure. Since format 6.
func (e *entry) failedUnverifiably() bool {
	return e.x.Inquiry.Observed == ObservedFailure && !e.x.Terms.Verifiable()
}

// attemptEnded applies a holder's report.
func (t *Tasks) attemptEnded(c *EndAttempt) shard.Outcome {
	verb := c.Observed.Verb()
	switch {
	case len(c.Error) > wire.MaxErrorBytes:
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the error is too long"}
	case verb == "" || c.DelayMillis < 0 || c.DelayMillis > maxDelayMillis || c.NotDone && c.Observed == ObservedUnknown:
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "invalid observation or delay"}
	}
	by := claim{verb: verb, agent: c.Agent, node: c.Node, epoch: c.Epoch, as: c.Observed.ending()}
	i, e, o := t.checkClaim(c.ID, by)
	if e == nil {
		return o
	}
	if e.state == shard.StateUnknown {
		switch q := &e.x.Inquiry; {
		case q.Happened:
			return t.refuse(e, shard.BadState, by)
		case q.Observed != 0 && t.needsEvidence(e, c):
			return e.outcome(shard.OK, true)
		}
	}
	q := t.inquiryAfter(e, c)
	if c.Observed != ObservedRelease || c.DelayMillis > 0 { // otherwise its worker may have stopped it
		e.forgetCrashes()
	}
	if e.x != nil {
		t.settle(e) // a verification in progress may have run before the holder acted
	}
	t.setResult(e, wire.Clone(c.Result))
	e.agent, e.epoch = c.Agent, c.Epoch
	t.setError(e, cmp.Or(c.Cause, cause.Reported), c.Error)
	if e.cause.code() == cause.BudgetSpent {
		e.recoveryForUpdate().spentLimit = c.SpentLimit
	}
	t.rec = shard.Record{Verb: verb, Agent: c.Agent, Actor: c.Node, Epoch: c.Epoch, AssignedMillis: c.AssignedMillis,
		StartedMillis: c.StartedMillis, StolenFrom: wire.Cut(c.StolenFrom, wire.MaxNameBytes), ResultDigest: wire.Digest(c.Result), Detail: t.errorDetail(c.Error)}
	if c.NotDone {
		t.rec.Detail = wire.Cut("not done, "+t.rec.Detail, wire.MaxDetailBytes)
	}
	first := len(t.events)
	if t.needsEvidence(e, c) {
		e.x.Inquiry = q
		t.notePromise(q.ActiveMillis)
		if e.failedUnverifiably() && !c.NotDone {
			e.err = wire.Cut(e.err, wire.MaxErrorBytes-len(notDoneAdvice)) + notDoneAdvice
		}
		t.move(i, e, shard.StateUnknown, e.state != shard.StateUnknown)
		t.inquire(i, e)
	} else if t.waitForToolRequests(i, e, q, true) {
		return e.outcome(shard.OK, false)
	} else {
		t.nextAttempt(i, e, q, true)
	}
	t.events[first].Outage = q.Outage && (!e.state.Terminal() || e.recovery().outage.resumable)
	if c.Observed == ObservedRelease {
		t.events[first].Said = SaidReleased
	} else if c.Observed == ObservedFailure && !c.Retryable {
		t.events[first].Said = SaidDeclined
	}
	if c.Throttled {
		t.events[first].Excused = true
	}
	return e.outcome(shard.OK, false)
}

// inquiryAfter returns the retry conditions that a report asks for.
func (t *Tasks) inquiryAfter(e *entry, c *EndAttempt) Inquiry {
	q := Inquiry{Observed: c.Observed, NoRetry: !c.Retryable}
	if c.Outage && c.Observed != ObservedRelease {
		q.Outage, q.OutageLimit = true, c.OutageLimit
	}
	if c.DelayMillis > 0 {
		q.RetryMillis = t.now + c.DelayMillis
	}
	if c.Observed == ObservedUnknown {
		q.ActiveMillis = q.RetryMillis // its request may still be in flight
		if c.DelayMillis > 0 && t.journal.Rules >= shard.Format9 {
			q.ActiveMillis += t.clockAllowance()
		}
	}
	// A release does not refund an attempt that the cluster has already ended. A best_effort task
	// runs again only if the holder asks for that, not because its worker stopped.
	q.Uncounted = c.Observed == ObservedRelease && (e.state != shard.StateUnknown || e.x.Inquiry.Uncounted) &&
		(e.guarantee != shard.BestEffort || c.NotDone || c.DelayMillis > 0)
	return q
}

// nextAttempt ends an attempt that is safe to repeat, then schedules a retry or fails the task. The
// caller sets t.rec.
func (t *Tasks) nextAttempt(i uint32, e *entry, q Inquiry, settled bool) {
	var to shard.State
	if q.Uncounted && t.blocksKey(e) {
		q.Uncounted = false
		q.NoRetry = true
	}
	plan := t.planNextAttempt(e, &q)
	if plan.resumesChild() {
		e.recoveryForUpdate().outage.resuming = true
	}
	if q.Uncounted {
		e.ended, e.notBefore = q.Observed.ending(), q.RetryMillis
		to = t.waitingState(e)
	} else {
		t.endAttempt(e, e.agent, e.epoch, q.Observed.ending())
		if q.Outage && !q.NoRetry {
			to = t.afterOutage(e, plan, q.OutageLimit)
		} else {
			to = t.afterFailure(e, !q.NoRetry)
		}
		if to != shard.StateFailed && q.RetryMillis > max(t.now, e.notBefore) {
			to, e.notBefore = shard.StateSubmitted, q.RetryMillis
		}
	}
	t.endAttemptAs(i, e, to, plan, settled)
	if q.Restored {
		t.awaitAgain(e)
	}
}

// endAttemptAs moves a task to its state after an attempt without a result, and rewinds its steps. plan may be nil.
func (t *Tasks) endAttemptAs(i uint32, e *entry, to shard.State, plan *rewind, settled bool) {
	t.failed(i, e, to, settled)
	if plan != nil && !e.state.Terminal() && e.state != shard.StateRollingBack {
		t.applyRewind(i, e, plan)
	}
	if e.guarantee == shard.ExactlyOnce && e.hasSteps() && !e.state.Terminal() && t.journal.Rules >= shard.Format4 {
		t.applyRewind(i, e, t.planRewind(e, 0)) // the effect did not happen, and its saved error would end every attempt
	}
}

// Wake ends the delay of a task that a budget has deferred. Since format 4.
type Wake struct {
	ID    shard.TaskID
	Epoch uint64 // of the deferred attempt
}

func (t *Tasks) wakeDeferred(c *Wake) shard.Outcome {
	i, e := t.find(c.ID)
	if e == nil || e.state != shard.StateSubmitted || e.suspended() || e.epoch != c.Epoch {
		return shard.Outcome{Code: shard.NotDue, ID: c.ID}
	}
	e.notBefore = 0
	t.rec = shard.Record{Verb: shard.VerbDue, Detail: "its budget is no longer spent"}
	t.move(i, e, t.waitingState(e), false)
	return e.outcome(shard.OK, false)
}
