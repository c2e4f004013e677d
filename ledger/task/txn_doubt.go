package task

import (
	"slices"

	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/internal/enum"
	"github.com/quorate/quorate/ledger/internal/rawjson"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// This file handles an effect (an exactly_once task) whose outcome nobody knows. For example, the agent may have charged
// a card just before it crashed. A retry could charge twice, and a failure could hide a charge, so the task becomes
// unknown. So it does after a cancellation or deadline during the attempt, after a restore, and if the holder reports a
// [Doubt], or a failure without saying that the effect was not done.
//
// The first of these to give an answer ends the state:
//
//   - The holder's late result, or its report that the effect was not done.
//   - The verify hook, a task that looks up whether the effect happened; see [Tasks.inquire].
//   - A rollback: on request, if the effect happened in part, or if the terms ask for one when nobody can tell.
//   - A person's [Resolve].
//
// A "yes" counts at any time. A "no" counts only if the verify task looked after the former holder had to stop, because
// the holder may not know yet that it has lost its lease; see [Inquiry].ActiveMillis.

// CancelledWhileRunning is the error of an effect that a cancellation has made unknown.
const CancelledWhileRunning = "cancelled while it ran"

// expireLogged expires a lease that was committed to the log; see [entry.logged]. An effect becomes unknown. If the lease
// ends early, for example because its agent has disconnected, the holder may still be at work.
func (t *Tasks) expireLogged(i uint32, e *entry, c *Expire) shard.Outcome {
	if e.state != shard.StateRunning || c.Epoch != e.epoch || c.Agent != e.agent {
		return e.outcome(shard.NotDue, false)
	}
	t.rec = shard.Record{Verb: shard.VerbExpire, Agent: c.Agent, Epoch: c.Epoch, Detail: c.Reason.String()}
	if e.guarantee == shard.ExactlyOnce {
		if c.Reason != ReasonLeaseExpired {
			t.mayStillAct(e)
			e.x.Inquiry.Delegated = false // a holder that is gone will never report, so stop waiting for it
		}
		t.noteCrash(e, c.Reason)
		return t.markUnknown(i, e, c.Reason.cause(), c.Reason.String())
	}
	t.failed(i, e, t.afterExpiry(e, c), false)
	return e.outcome(shard.OK, false)
}

// rollBackStarted starts the rollback of a task that was started and no longer has a holder. settled is true if the
// holder itself has ended the attempt; see [Event].Settled. The caller sets t.rec.
func (t *Tasks) rollBackStarted(i uint32, e *entry, settled bool) {
	e.x.Undo, e.notBefore = false, 0
	t.move(i, e, shard.StateRollingBack, settled)
	e.x.Rollback = t.hook(e, RoleRollback)
}

// doubted applies the holder's report that the outcome is unknown.
func (t *Tasks) doubted(c *Doubt) shard.Outcome {
	if t.journal.Rules >= shard.Format3 {
		return t.attemptEnded(&EndAttempt{Observed: ObservedUnknown,
			Fail: Fail{ID: c.ID, Agent: c.Agent, Epoch: c.Epoch, Error: c.Reason, Retryable: true, Node: c.Node}})
	}
	if len(c.Reason) > wire.MaxErrorBytes {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the reason is too long"}
	}
	i, e, o := t.checkClaim(c.ID, claim{verb: shard.VerbDoubt, agent: c.Agent, node: c.Node, epoch: c.Epoch})
	switch {
	case e == nil:
		return o
	case e.state == shard.StateUnknown:
		return e.outcome(shard.OK, true)
	}
	t.rec = shard.Record{Verb: shard.VerbDoubt, Agent: c.Agent, Actor: c.Node, Epoch: c.Epoch, Detail: t.errorDetail(c.Reason)}
	if e.guarantee == shard.ExactlyOnce {
		return t.markUnknown(i, e, cause.Reported, c.Reason)
	}
	t.endAttempt(e, c.Agent, c.Epoch, endFailed)
	e.err = c.Reason
	t.failed(i, e, t.afterFailure(e, true), true)
	return e.outcome(shard.OK, false)
}

// markUnknown moves a running task to unknown. The caller sets t.rec.
func (t *Tasks) markUnknown(i uint32, e *entry, code cause.Code, reason string) shard.Outcome {
	t.setError(e, code, reason)
	t.move(i, e, shard.StateUnknown, false)
	t.inquire(i, e)
	return e.outcome(shard.OK, false)
}

// inquire starts the verify hook or the automatic rollback of an unknown task. If neither applies,
// the task waits for its agent or a person.
func (t *Tasks) inquire(i uint32, e *entry) {
	x := e.x
	switch {
	case x.Inquiry.Delegated: // only the other cluster knows what has happened, so wait for its link's report
	case x.Terms.Verify.Declared() && !x.Asked:
		x.Asked = true
		x.Verify = t.hook(e, RoleVerify)
		t.touch(i, e)
	case e.failedUnverifiably() && x.Terms.OnFailureAll && x.Saga.IsZero() && !x.Cancel:
		// No retry will follow, and the terms say that a failure rolls back all tasks with this one's session ID.
		t.undo(i, e, "", "it has failed, and nobody can tell whether it happened")
		t.outbox.send(t.shard, &SagaAsk{Fleet: e.class.fleet, Session: e.session(), Cause: e.id})
	case e.failedUnverifiably() && x.Terms.OnFailure:
		t.undo(i, e, "", "it has failed, and nobody can tell whether it happened")
	case x.Terms.Rollback.Declared() && x.Terms.OnUnknown && !x.Inquiry.Restored: // after a restore, there is no evidence that the task started
		t.undo(i, e, "", "nobody can tell whether it happened")
	}
}

// settle ends an inquiry once its answer is known: it clears the [Inquiry] and cancels any pending verify task.
func (t *Tasks) settle(e *entry) {
	if e.state == shard.StateUnknown && !e.x.Verify.IsZero() {
		if i, v := t.find(e.x.Verify); v != nil && !v.state.Terminal() {
			if t.journal.Rules >= shard.Format3 {
				v.close()
				v.notBefore = 0
			}
			t.setError(v, cause.Superseded, "the answer is known")
			t.rec = shard.Record{Verb: shard.VerbCancel, Detail: v.err}
			t.move(i, v, shard.StateCancelled, false)
		}
	}
	e.x.Asked, e.x.Inquiry = false, Inquiry{}
}

// failed moves a task to the state that its retry policy has chosen after a failed attempt, unless a rollback or a
// cancellation is due instead. settled is true if the holder itself has ended the attempt. The caller sets t.rec.
func (t *Tasks) failed(i uint32, e *entry, to shard.State, settled bool) {
	if e.x == nil {
		t.move(i, e, to, settled)
		return
	}
	rec := t.rec
	t.settle(e)
	t.rec = rec
	switch {
	case e.x.Undo && e.mayHaveEffect(), to == shard.StateFailed && e.x.Terms.OnFailure && !e.x.Cancel && !e.x.Undo:
		t.rollBackStarted(i, e, settled)
		return
	case e.neededAgain(): // one workflow has cancelled the effect, but another has since called it under the same key
		t.withdrawCancel(i, e, settled)
		return
	case e.x.Cancel || e.x.Undo: // do not retry
		t.setCause(e, e.cancelCause())
		e.notBefore, to = 0, shard.StateCancelled
	}
	t.move(i, e, to, settled)
}

// happened completes an unknown task whose effect did happen. The caller sets t.rec.
func (t *Tasks) happened(i uint32, e *entry, result []byte) {
	rec, q := t.rec, e.x.Inquiry
	t.settle(e)
	t.rec = rec
	if e.open() {
		t.endAttempt(e, e.agent, e.epoch, q.Observed.ending())
	}
	if q.Restored {
		e.x.Waits = nil
	}
	t.setResult(e, wire.Clone(result))
	e.clearError()
	e.notBefore = 0
	t.rec.ResultDigest = wire.Digest(result)
	t.move(i, e, shard.StateCompleted, false)
	if e.x.Undo {
		t.undo(i, e, "", "its session is rolled back")
	}
}

// notDone retries or fails an unknown task whose effect did not happen. The caller sets t.rec.
func (t *Tasks) notDone(i uint32, e *entry) {
	if t.wasOnlyDoubted(e) {
		e.clearError() // no attempt has failed
	}
	if !t.waitForToolRequests(i, e, e.x.Inquiry, false) {
		t.nextAttempt(i, e, e.x.Inquiry, false)
	}
}

// resolve applies a person's ruling.
func (t *Tasks) resolve(c *Resolve) shard.Outcome {
	if c.By == "" || len(c.By) > wire.MaxNameBytes || c.Evidence == "" || len(c.Evidence) > wire.MaxErrorBytes || c.As == 0 || c.As >= resolutionEnd {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "a resolution requires a caller name, an outcome (completed, not-done or rolled-back) and evidence, each within its size limit"}
	}
	i, e := t.find(c.ID)
	if e == nil {
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	}
	stuck := e.x != nil && e.x.Stuck && e.state == shard.StateFailed && c.As != ResolveNotDone
	// A workflow whose rollback has failed cannot be ruled completed, because some of its steps may be undone already.
	if e.recovery().UndoCause != 0 && c.As == ResolveCompleted {
		stuck = false
	}
	t.rec = shard.Record{Actor: c.By, Epoch: e.epoch, Detail: shard.VerbResolve}
	if e.x == nil || e.state != shard.StateUnknown && !stuck {
		return t.recordRejection(e, shard.BadState)
	}
	if !t.mayResolve(e, c.By) {
		o := t.recordRejection(e, shard.NotVerifier)
		o.Detail = e.x.Terms.Verifier
		return o
	}
	if i == 0 {
		i, e = t.keep(e)
	}
	if stuck && !t.dropUndo(e) {
		t.rec = shard.Record{Actor: c.By, Epoch: e.epoch, Detail: shard.VerbResolve}
		return t.recordRejection(e, shard.BadState)
	}
	t.rec = shard.Record{Verb: shard.VerbResolve, Actor: c.By, Approver: c.By, Agent: e.agent, Epoch: e.epoch, Detail: c.As.String(), Evidence: c.Evidence}
	if t.journal.Rules >= shard.Format3 {
		t.rec.Evidence = t.note(e, wire.Cut(shard.Redact(c.Evidence), wire.MaxEvidenceBytes))
	}
	if t.journal.RecordVersion == wire.RecordVersion1 {
		t.rec.Detail = wire.Cut(c.As.String()+": "+c.Evidence, wire.MaxDetailBytes)
	}
	if stuck {
		t.setStuck(e, false)
	}
	switch c.As {
	case ResolveCompleted:
		if len(c.Result) == 0 && e.gated() { // accept the agent's result
			c.Result = t.resultOf(e)
		}
		t.happened(i, e, c.Result)
	case ResolveNotDone:
		t.notDone(i, e)
	default:
		rec := t.rec
		t.settle(e)
		t.rec = rec
		e.close()
		e.clearError()
		e.notBefore = 0
		t.move(i, e, shard.StateRolledBack, false)
	}
	return e.outcome(shard.OK, false)
}

// maxEchoBytes limits each of the input, result and snapshot copied into a hook's context. Larger
// values are omitted and must be read from the original task.
const maxEchoBytes = 64 << 10

// notifyFinished notifies the dependents, parent task and saga of a finished task. Apply calls it after the
// rest of the command has run.
func (t *Tasks) notifyFinished(id shard.TaskID) {
	i, e := t.find(id)
	if e != nil && e.undoing() {
		t.advanceUndo(i, e)
		return
	}
	if e == nil || !e.state.Terminal() {
		return // the same command reopened the task
	}
	if e.steps != nil {
		if len(e.steps.lost) > 0 && t.reopen(i, e) {
			return
		}
		t.stepsFinished(i, e)
		if e.keyed() {
			t.runFinished(i, e)
		}
	}
	x := e.x
	if x == nil {
		return
	}
	if watchers := x.Watchers; len(watchers) > 0 {
		x.Watchers = nil
		t.touch(i, e)
		for _, w := range watchers {
			t.notifyDependent(w, id, e.state)
		}
	}
	switch x.Role {
	case RoleVerify:
		t.verifyFinished(e)
	case RoleRollback:
		t.dropCheck(x)
		t.rollbackFinished(e)
	case RoleCheck:
		t.checkFinished(e)
	default:
		t.dropCheck(x)
	}
	if !x.Saga.IsZero() {
		t.notifySaga(x.Saga, id, e.state, x.Stuck)
	}
	if t.requestsSaga(e) {
		t.outbox.send(t.shard, &SagaAsk{Fleet: e.class.fleet, Session: e.session(), Cause: id})
	}
	t.answerUndoRequests(e)
}

// requestsSaga reports whether the end of a task with [Terms] rolls back its session: all tasks with its session ID.
func (t *Tasks) requestsSaga(e *entry) bool {
	return e.mayRequestSaga() && (e.state != shard.StateTimedOut || t.mayHaveStarted(e))
}

// mayRequestSaga is the part of [Tasks.requestsSaga] that depends only on the task.
func (e *entry) mayRequestSaga() bool {
	x := e.x
	state := e.state
	if state == shard.StateRolledBack {
		state = e.recovery().UndoCause
	}
	return (state == shard.StateFailed || state == shard.StateTimedOut && e.epoch > 0) && x.Terms.OnFailureAll && !x.Stuck && x.Saga.IsZero()
}

func (e *entry) session() string {
	var v specView
	r := wire.NewReader(e.spec)
	v.read(&r)
	return string(v.session)
}

// verifyFinished applies the verdict of a finished verify task.
func (t *Tasks) verifyFinished(v *entry) {
	i, e := t.find(v.x.Of)
	if e == nil || e.state != shard.StateUnknown || e.x.Verify != v.id {
		return
	}
	if t.journal.Rules >= shard.Format3 && e.x.Inquiry.Happened {
		return // the holder's result arrived first, and the checks of the task's gate decide
	}
	says, result, report := verdictUnknown, []byte(nil), t.resultOf(v)
	if v.state == shard.StateCompleted {
		says, result = parseVerifyResult(report)
	}
	t.rec = shard.Record{Verb: shard.VerbVerified, Agent: v.agent, Epoch: e.epoch, Detail: v.id.String() + " says " + says.String(), ResultDigest: wire.Digest(report)}
	switch says {
	case verdictYes:
		t.happened(i, e, result)
	case verdictNo:
		if t.earliestObservation(v) < e.x.Inquiry.ActiveMillis {
			t.verifyAfterLease(i, e)
			return
		}
		t.notDone(i, e)
	case verdictPartial:
		if e.x.Terms.Rollback.Declared() {
			t.undo(i, e, "", v.id.String()+" says that it happened in part")
			return
		}
		if t.journal.Rules >= shard.Format3 {
			t.knownToHaveHappened(e)
			t.touch(i, e)
		}
		fallthrough
	default:
		t.record(e, e.state, e.state)
		t.inquire(i, e)
	}
}

// earliestObservation returns the earliest time at which a verify task can have read its target. A saved step or
// checkpoint may hold what an earlier attempt has read.
func (t *Tasks) earliestObservation(v *entry) int64 {
	if t.journal.Rules >= shard.Format7 && (v.hasSteps() || v.x.Saved.Version > 0) {
		return v.created
	}
	return v.ready
}

// Resolve is a person's ruling on a task whose outcome is unknown or whose rollback failed.
//
//codec:text Evidence
type Resolve struct {
	ID       shard.TaskID
	By       string
	As       Resolution
	Evidence string
	Result   []byte // the effect's result, as JSON
}

// Doubt is the holder's report that it does not know whether the effect happened.
//
//codec:text Reason
type Doubt struct {
	ID     shard.TaskID
	Agent  string
	Epoch  uint64
	Reason string
	Node   string
}

// AnyVerifier as [Terms.Verifier] lets any person resolve the task.
const AnyVerifier = "*"

// Verifiable reports whether a hook or a person can establish if the effect happened.
func (m *Terms) Verifiable() bool { return m.Verify.Declared() || m.Verifier != "" }

// Format returns the oldest ledger format that supports the terms.
func (m *Terms) Format() uint8 {
	switch {
	case m.Verifier != "" || m.AttemptMillis != 0 || m.Limit != nil || m.Salt != [16]byte{}:
		return shard.Format3
	case len(m.Gate) > 0:
		return shard.Format2
	}
	return shard.Format1
}

// Inquiry is the state of an unknown outcome: which evidence counts, and how the task
// continues if the effect did not happen. It is zero before format 3.
type Inquiry struct {
	// ActiveMillis is the time until which the holder may still perform the effect.
	// A "no" from a verification that could start before then is not evidence. For example, a task with a lease of 30 s
	// is cancelled at 12:00:00. A "no" at 12:00:10 is asked again after 12:00:30, since the charge may land at 12:00:20.
	ActiveMillis int64
	RetryMillis  int64    // earliest start of the next attempt
	Observed     Observed // the holder's report; 0 if it made none
	NoRetry      bool     // the holder ruled out another attempt
	Uncounted    bool     // the attempt does not count against the retry policy
	Restored     bool     // the backup shows no holder, but there may have been one since
	Happened     bool     // the effect happened at least in part, so a later "not done" from the holder is not believed

	// Outage and OutageLimit are kept from the holder's [EndAttempt]: it failed because a service was unavailable.
	// OutageLimit, unless it is 0, limits the retries for that reason of a task with the default policy. Since format 6.
	Outage      bool
	OutageLimit uint32

	// Delegated is true while a site's link, which has handed the task to another cluster, has yet to report. Until then,
	// no verify task or automatic rollback starts; see [DelegatedHold]. Since format 6.
	Delegated bool
}

// These flags share the byte of Inquiry.Observed.
const (
	observedOutage    = 1 << 7
	observedDelegated = 1 << 6
)

func (q *Inquiry) append(dst []byte) []byte {
	dst = append(wire.AppendInt(wire.AppendInt(dst, q.ActiveMillis), q.RetryMillis), uint8(q.Observed))
	if q.Delegated {
		dst[len(dst)-1] |= observedDelegated
	}
	if q.Outage {
		dst[len(dst)-1] |= observedOutage
		dst = wire.AppendUint(dst, uint64(q.OutageLimit))
	}
	return wire.AppendBool(wire.AppendBool(wire.AppendBool(wire.AppendBool(dst, q.NoRetry), q.Uncounted), q.Restored), q.Happened)
}

func (q *Inquiry) read(r *wire.Reader) {
	q.ActiveMillis, q.RetryMillis, q.Observed = r.Int(), r.Int(), Observed(r.U8())
	q.Delegated = q.Observed&observedDelegated != 0
	q.Observed &^= observedDelegated
	q.Outage = q.Observed&observedOutage != 0
	if q.Outage {
		q.Observed &^= observedOutage
		q.OutageLimit = r.Uint32()
	}
	q.NoRetry, q.Uncounted, q.Restored, q.Happened = r.Bool(), r.Bool(), r.Bool(), r.Bool()
	if r.Err == nil && (*q == Inquiry{} || q.Observed > ObservedRelease) {
		r.Fail("invalid inquiry")
	}
}

// mayStillAct records that a lease ends early, possibly without its holder knowing. Renewals are
// not in the log, so it assumes that the lease was just renewed. The leader acknowledges no later renewal; see
// node/internal/work/agents/promise.go.
func (t *Tasks) mayStillAct(e *entry) {
	if t.journal.Rules < shard.Format3 {
		return
	}
	hold := t.pins.holdOf(e.id)
	if t.isDelegated(e) {
		e.x.Inquiry.Delegated = true
		hold = 0
	}
	until := t.now + min(max(e.leaseMs, e.x.HeldMillis, hold), maxDelayMillis) + t.clockAllowance()
	// The holder may have reported that its request can take effect until a later time ([EndAttempt].DelayMillis). A
	// cancellation or restore after that report must not shorten the wait.
	if t.journal.Rules >= shard.Format8 {
		until = max(until, e.x.Inquiry.ActiveMillis)
	}
	e.x.Inquiry.ActiveMillis = until
	t.notePromise(e.x.Inquiry.ActiveMillis)
}

// knownToHaveHappened stops the verification of an effect that has happened but cannot complete yet: its result waits
// for the gate's checks or has failed them, or it happened only in part.
func (t *Tasks) knownToHaveHappened(e *entry) {
	e.x.Asked, e.x.Inquiry.Happened = true, t.journal.Rules >= shard.Format3
}

// verifyAfterLease records a premature "no" and schedules another verification for the time when
// the holder can no longer act. The caller sets t.rec.
func (t *Tasks) verifyAfterLease(i uint32, e *entry) {
	t.rec.Detail += ", but the lease has not expired"
	t.record(e, e.state, e.state)
	e.x.Verify = t.hookAt(e, RoleVerify, &e.x.Terms.Verify, e.x.Inquiry.ActiveMillis)
	t.touch(i, e)
}

// mayResolve reports whether a person may resolve a task.
func (t *Tasks) mayResolve(e *entry, person string) bool {
	named := e.x.Terms.Verifier
	return e.state != shard.StateUnknown || named == "" || named == AnyVerifier || t.same(named, person)
}

// awaitAgain subscribes to a task's dependencies again. A restore can make a waiting effect unknown, and an unknown task
// ignores the notice that a dependency has finished.
func (t *Tasks) awaitAgain(e *entry) {
	if e.state != shard.StateSubmitted {
		e.x.Waits = nil
	}
	for _, id := range slices.Clone(e.x.Waits) {
		t.await(e, id)
	}
}

// ResolveAttempt is a [Resolve] that names the attempt it is about, so that a delayed
// duplicate cannot resolve a later one. Since format 3.
type ResolveAttempt struct {
	Resolve
	Epoch uint64
}

func (t *Tasks) resolveAttempt(c *ResolveAttempt) shard.Outcome {
	if _, e := t.find(c.ID); e != nil && e.epoch != c.Epoch {
		t.rec = shard.Record{Actor: wire.Cut(c.By, wire.MaxNameBytes), Epoch: c.Epoch, Detail: shard.VerbResolve}
		return t.recordRejection(e, shard.StaleLease)
	}
	return t.resolve(&c.Resolve)
}

// verifyVerdict is the verdict of a verify task.
type verifyVerdict uint8

const (
	verdictUnknown verifyVerdict = iota
	verdictYes
	verdictNo
	verdictPartial
)

var verdictNames = []string{"can't tell", "yes", "no", "partly"}

func (a verifyVerdict) String() string { return enum.Name(verdictNames, uint8(a)) }

// parseVerifyResult parses a verify task's result: true, false, "yes", "no", "partial", "partly", or an
// object with one of these in its "happened" member. The object's optional "result" member becomes the
// verified task's result. Any other input gives verdictUnknown.
func parseVerifyResult(result []byte) (verifyVerdict, []byte) {
	b := rawjson.SkipSpace(result)
	if len(b) == 0 || b[0] != '{' {
		return parseVerdictLiteral(b), nil
	}
	says, value := verdictUnknown, []byte(nil)
	rawjson.EachMember(b, func(name string, v []byte) {
		switch name {
		case `"happened"`:
			says = parseVerdictLiteral(v)
		case `"result"`:
			value = v
		}
	})
	return says, value
}

func parseVerdictLiteral(b []byte) verifyVerdict {
	for len(b) > 0 && rawjson.IsSpace(b[len(b)-1]) {
		b = b[:len(b)-1]
	}
	switch string(b) {
	case `true`, `"yes"`:
		return verdictYes
	case `false`, `"no"`:
		return verdictNo
	case `"partial"`, `"partly"`:
		return verdictPartial
	}
	return verdictUnknown
}
