package task

import (
	"bytes"
	"slices"

	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// This file has the commands that take a task from its submission to a final state, and back with a retry.
//
// Any command can arrive twice or late, because a client that gets no response sends it again, and because an agent
// that has lost its lease may still report. Two rules make that harmless:
//
//   - A repeated Submit, Cancel or holder's report changes nothing, and its outcome has Replayed set. A repeated timer
//     command, such as Expire, gets NotDue. A Retry has no such protection unless it is sent as a [RetryOnce].
//   - Each lease has an epoch, which is higher than that of every earlier lease of the task. The ledger rejects reports
//     under an epoch below entry.epoch. The leader's lease table rejects those that a running attempt has superseded.
//
// The ledger does not see most leases begin. They exist only in the shard leader's memory, so the task stays ready here,
// and entry.epoch is normally that of the last attempt that has ended. A task whose holder the ledger must know has
// logged leases instead, which are committed before the agent starts; see [entry.logged].
//
// An effect is a task with the guarantee exactly_once, such as a payment. Its leases are logged, and it is never
// retried on a guess; see txn_doubt.go. A condition on t.journal.Rules keeps the decisions of an older ledger format,
// so that every release replays an old log alike.

// Submit creates a task. A repeated Submit with the same fleet and idempotency key returns the existing task, or
// KeyReused if its RequestHash differs. Tasks without a key are deduplicated by ID.
type Submit struct {
	ID          shard.TaskID // must be unused and belong to this shard
	RequestHash [32]byte     // RequestHash(&Spec)
	Spec        Spec
}

// Append implements Command.
func (c *Submit) Append(dst []byte) []byte {
	dst = append(wire.AppendHead(dst, kindSubmit), c.ID[:]...)
	dst = append(dst, c.RequestHash[:]...)
	return c.Spec.Append(dst)
}

func (c *Submit) read(r *wire.Reader) {
	var v specView
	r.Fixed(c.ID[:])
	r.Fixed(c.RequestHash[:])
	if v.read(r); r.Err == nil {
		c.Spec = v.spec(r.Alias)
	}
}

// Complete reports that an attempt succeeded.
type Complete struct {
	ID             shard.TaskID
	Agent          string
	Epoch          uint64
	Result         []byte // JSON
	AssignedMillis int64  // from the shard leader's lease; 0: unknown
	StartedMillis  int64
	StolenFrom     string // node or worker that the task was stolen from
	Node           string // node that the agent is connected to
}

// Fail reports that an attempt failed. The task is retried if Retryable is set and its policy has
// attempts left. An effect is verified or rolled back instead; see [EndAttempt].
//
//codec:text Error
type Fail struct {
	ID             shard.TaskID
	Agent          string
	Epoch          uint64
	Result         []byte // partial result, as JSON
	Error          string
	Retryable      bool
	AssignedMillis int64
	StartedMillis  int64
	StolenFrom     string
	Node           string
}

// Expire ends an attempt whose holder is unresponsive or gone. It carries the lease that the
// proposer observed. The ledger ignores the command if that lease has already ended.
type Expire struct {
	ID     shard.TaskID
	Agent  string
	Epoch  uint64
	Reason Reason
}

// Due makes a submitted task ready if its delay has passed by ledger time, which is the timestamp of the log entry.
type Due struct{ ID shard.TaskID }

// Timeout finishes a task whose deadline has passed by ledger time.
type Timeout struct{ ID shard.TaskID }

// Cancel cancels an unfinished task.
//
//codec:text Reason
type Cancel struct {
	ID     shard.TaskID
	By     string
	Reason string
}

// Retry requeues a failed, timed-out or cancelled task, or a workflow that was rolled back for one of those reasons. It
// resets the attempt count, but not the epoch. It also ends the wait of a suspended task (since format 4), and of one
// that waits for a tool's approval.
type Retry struct {
	ID shard.TaskID
	By string
}

// Refused records that the shard leader rejected a request with a stale epoch, based on its
// in-memory leases.
type Refused struct {
	ID    shard.TaskID
	Agent string
	Epoch uint64
	Verb  string // the rejected operation: start, renew, progress, complete or fail
	Code  shard.Code
}

func (t *Tasks) submit(r *wire.Reader) shard.Outcome {
	var id shard.TaskID
	var request [32]byte
	var v specView
	r.Fixed(id[:])
	r.Fixed(request[:])
	spec := r.Rest()
	v.read(r)
	t.mustReadAll(r)
	if o := t.validateSpec(id, &v); o.Code != shard.OK {
		return o
	}
	switch { // a task with one of these features is created by [Declare], which carries its Terms
	case v.guarantee == shard.ExactlyOnce:
		return shard.Outcome{Code: shard.NotYetSupported, ID: id, Detail: "guarantee exactly_once"}
	case len(v.after) > 0:
		return shard.Outcome{Code: shard.NotYetSupported, ID: id, Detail: "after (dependencies)"}
	}
	var key [16]byte
	if len(v.key) > 0 {
		key = wire.KeyHash(v.fleet, v.key)
		if e := t.findByKeyOrID(v.fleet, v.key, &key); e != nil {
			if e.isForeignTo(v.customer()) {
				return foreignTask
			}
			return replay(e, &request)
		}
		if t.moved(v.fleet, v.key) {
			return shard.Outcome{Code: shard.Moved}
		}
	}
	if _, e := t.find(id); e != nil {
		if len(v.key) > 0 || e.key != ([16]byte{}) {
			return shard.Outcome{Code: shard.Exists, ID: id, State: e.state, Epoch: e.epoch, Detail: "the task ID belongs to another task"}
		}
		return replay(e, &request)
	}
	if v.deadline > 0 && v.deadline <= t.now {
		return shard.Outcome{Code: shard.Invalid, ID: id, Detail: "the deadline has passed"}
	}
	i, e := t.allocEntry(&id)
	e.key, e.request, e.class = key, request, t.names.class(v.fleet, v.action, v.target)
	t.keepSpec(e, spec)
	e.created, e.deadline, e.leaseMs = t.now, v.deadline, v.lease
	e.priority, e.guarantee, e.flags = v.priority, v.guarantee, e.flags|v.related()|t.formatFlag()
	to := shard.StateReady
	if v.notBefore > t.now {
		to, e.notBefore = shard.StateSubmitted, v.notBefore
	} else {
		e.ready = t.now
	}
	t.indexEntry(i, e)
	t.storeSpecFields(e)
	if !t.plain(e) {
		t.rec = shard.Record{Verb: shard.VerbSubmit, Actor: t.names.Intern(v.by), RequestDigest: request}
		t.move(i, e, to, false)
		return e.outcome(shard.OK, false)
	}
	t.setState(i, e, to)
	t.recordSubmit(e, &v)
	t.emitEvent(e, 0, "", false)
	return e.outcome(shard.OK, false)
}

// replay returns the outcome of a submit whose idempotency key or ID already exists.
func replay(e *entry, request *[32]byte) shard.Outcome {
	if !e.hasRequest(request) {
		return e.outcome(shard.KeyReused, false)
	}
	return e.outcome(shard.OK, true)
}

// validateSpec runs the checks on a spec that do not depend on other tasks.
func (t *Tasks) validateSpec(id shard.TaskID, v *specView) shard.Outcome {
	bad := ""
	switch {
	case id.Shard() != t.shard:
		bad = "the task ID belongs to another shard"
	case len(v.fleet) == 0 || len(v.action) == 0 || len(v.target) == 0:
		bad = "fleet, action or target is missing"
	case max(len(v.fleet), len(v.action), len(v.target), len(v.session), len(v.by)) > wire.MaxNameBytes:
		bad = "a name is too long"
	case len(v.provenance) > wire.MaxValueBytes, len(v.provenance) > 0 && (t.journal.Rules < shard.Format4 || v.provenance[0] >= 0x80):
		bad = "the provenance is too large, or needs ledger format 4"
	case v.flags&specHasOutageTerms != 0 && t.journal.Rules < shard.Format6:
		bad = "the retry policy needs ledger format 6"
	case len(v.key) > wire.MaxKeyBytes:
		bad = "the idempotency key is too long"
	case len(v.description) > wire.MaxDescriptionBytes:
		bad = "the description is too long"
	case v.priority > PriorityCritical:
		bad = "unknown priority"
	case v.guarantee < shard.BestEffort || v.guarantee > shard.ExactlyOnce:
		bad = "unknown guarantee"
	case v.retry.Backoff > BackoffFixed:
		bad = "unknown backoff strategy"
	case v.retry.InitialDelayMillis < 0 || v.retry.MaxDelayMillis < 0:
		bad = "a delay is negative"
	case v.lease <= 0:
		bad = "the lease time is not positive"
	case v.deadline < 0 || v.notBefore < 0:
		bad = "a time is before 1970"
	}
	if bad != "" {
		return shard.Outcome{Code: shard.Invalid, ID: id, Detail: bad}
	}
	if customer := v.customer(); len(customer) > 0 {
		if o := t.validateCustomer(id, len(customer)); o.Code != shard.OK {
			return o
		}
	}
	if v.flags&specHasAffinity != 0 {
		return t.validateAffinity(id, v)
	}
	return shard.Outcome{}
}

// claim identifies the lease that a holder's command, such as Complete or Fail, acts under.
type claim struct {
	verb        string
	agent, node string
	epoch       uint64
	as          ending
	result      []byte // set by Complete only
}

// checkClaim looks up the task and validates the claim against it. If the returned entry is nil, the
// caller must return the outcome unchanged.
//
// A logged lease must match exactly. For any other task, a valid claim has a higher epoch than the ledger knows, unless
// it is a late result. For example, after the attempt with epoch 4 has failed, a report under epoch 5 is accepted, the
// same failure under 4 is a duplicate, and a report under 3 is stale.
func (t *Tasks) checkClaim(id shard.TaskID, c claim) (uint32, *entry, shard.Outcome) {
	if c.agent == "" || max(len(c.agent), len(c.node)) > wire.MaxNameBytes {
		return 0, nil, shard.Outcome{Code: shard.Invalid, ID: id, Detail: "the agent's name is missing, or a name is too long"}
	}
	i, e := t.find(id)
	switch {
	case e == nil:
		return 0, nil, shard.Outcome{Code: shard.NotFound, ID: id}
	case e.open() && e.epoch == c.epoch && e.agent == c.agent && !e.x.Inquiry.Restored:
		return i, e, shard.Outcome{} // the holder of the logged lease, even if the task is unknown by now
	case c.as != endNone && e.epoch == c.epoch && e.agent == c.agent && (e.ended == c.as || e.ended == endFailed && c.as == endCompleted && (e.gated() || t.lacksVerdict(e, c.result))):
		// The holder repeats the report that has ended its attempt. A Complete may have ended it as a failure, if the
		// task's gate (its checks of a result) did not pass the result.
		if e.x != nil && c.as == endCompleted && !bytes.Equal(t.resultOf(e), c.result) {
			return 0, nil, t.refuse(e, shard.ResultDiffers, c)
		}
		o := e.outcome(shard.OK, true)
		if e.ended != c.as && t.journal.Rules >= shard.Format3 {
			o.Detail = e.err // tells the holder why its result did not count, in case the first response was lost
		}
		return 0, nil, o
	case e.x != nil && e.logged() && c.epoch > e.epoch:
		return 0, nil, t.refuse(e, shard.StaleLease, c) // the ledger assigns this task's epochs and never issued this one
	case e.x != nil && (e.state == shard.StateAwaitingApproval || len(e.x.Waits) > 0), e.queuedRun():
		return 0, nil, t.refuse(e, shard.BadState, c) // the task cannot be leased yet
	case c.epoch == e.epoch && c.verb == shard.VerbComplete && t.acceptsLate(e, c.agent, c.epoch):
		// The lease has expired, but nobody has had the task since. Accepting the result saves another attempt.
	case c.epoch <= e.epoch, e.suspended(), e.undoing():
		return 0, nil, t.refuse(e, shard.StaleLease, c)
	case e.state.Terminal():
		return 0, nil, t.refuse(e, shard.BadState, c)
	}
	return i, e, shard.Outcome{}
}

// refuse rejects a claim and records the rejection.
func (t *Tasks) refuse(e *entry, code shard.Code, c claim) shard.Outcome {
	t.rec = shard.Record{Verb: shard.VerbRefused, Agent: c.agent, Actor: c.node, Epoch: c.epoch, Code: code, Detail: c.verb}
	t.record(e, e.state, e.state)
	if c.verb == shard.VerbSuspend && e.undoing() && c.epoch >= e.steps.epoch {
		t.holderStopped(e.id)
	}
	return e.outcome(code, false)
}

func (t *Tasks) complete(c *Complete) shard.Outcome {
	i, e, o := t.checkClaim(c.ID, claim{verb: shard.VerbComplete, agent: c.Agent, node: c.Node, epoch: c.Epoch, as: endCompleted, result: c.Result})
	if e == nil {
		return o
	}
	if e.x != nil && (e.gated() || t.reportsGated(e, c.Result)) {
		return e.outcome(shard.NotJudged, false)
	}
	if e.x != nil && t.lacksVerdict(e, c.Result) {
		return t.checkBroken(i, e, c)
	}
	return t.completed(i, e, c)
}

// completed accepts the result of a valid claim.
func (t *Tasks) completed(i uint32, e *entry, c *Complete) shard.Outcome {
	t.reopenIfLate(e, c)
	if e.x != nil {
		t.settle(e)
	}
	t.endAttempt(e, c.Agent, c.Epoch, endCompleted)
	t.setResult(e, t.pack.keep(c.Result))
	e.clearError()
	e.notBefore = 0
	e.flags |= flagPacked
	if t.plain(e) {
		from := t.setState(i, e, shard.StateCompleted)
		t.recordComplete(e, from, c)
		t.emitEvent(e, from, c.Agent, true)
		return e.outcome(shard.OK, false)
	}
	t.rec = shard.Record{Verb: shard.VerbComplete, Agent: c.Agent, Actor: c.Node, Epoch: c.Epoch, AssignedMillis: c.AssignedMillis,
		StartedMillis: c.StartedMillis, StolenFrom: wire.Cut(c.StolenFrom, wire.MaxNameBytes), ResultDigest: wire.Digest(c.Result)}
	t.move(i, e, shard.StateCompleted, true)
	if e.x != nil && e.x.Undo {
		t.undo(i, e, "", "its session is rolled back")
	}
	return e.outcome(shard.OK, false)
}

func (t *Tasks) fail(c *Fail) shard.Outcome {
	if t.journal.Rules >= shard.Format3 {
		return t.attemptEnded(&EndAttempt{Fail: *c, Observed: ObservedFailure})
	}
	if len(c.Error) > wire.MaxErrorBytes {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the error is too long"}
	}
	i, e, o := t.checkClaim(c.ID, claim{verb: shard.VerbFail, agent: c.Agent, node: c.Node, epoch: c.Epoch, as: endFailed})
	if e == nil {
		return o
	}
	t.endAttempt(e, c.Agent, c.Epoch, endFailed)
	t.setResult(e, wire.Clone(c.Result))
	e.err = c.Error
	t.rec = shard.Record{Verb: shard.VerbFail, Agent: c.Agent, Actor: c.Node, Epoch: c.Epoch, AssignedMillis: c.AssignedMillis,
		StartedMillis: c.StartedMillis, StolenFrom: wire.Cut(c.StolenFrom, wire.MaxNameBytes), ResultDigest: wire.Digest(c.Result),
		Detail: t.errorDetail(c.Error)}
	t.failed(i, e, t.afterFailure(e, c.Retryable), true)
	return e.outcome(shard.OK, false)
}

func (t *Tasks) expire(c *Expire) shard.Outcome {
	i, e := t.find(c.ID)
	switch {
	case c.Reason > ReasonAttemptTimeout || c.Reason > ReasonAgentLost && t.journal.Rules < shard.Format3 || len(c.Agent) > wire.MaxNameBytes:
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the expiry reason is unknown, or the agent name is too long"}
	case e == nil:
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	case e.x != nil && e.logged():
		return t.expireLogged(i, e, c)
	case e.state.Terminal() || c.Epoch <= e.epoch || e.suspended() || e.undoing(), e.queuedRun():
		return e.outcome(shard.NotDue, false)
	}
	t.rec = shard.Record{Verb: shard.VerbExpire, Agent: c.Agent, Epoch: c.Epoch, Detail: c.Reason.String()}
	t.move(i, e, t.afterExpiry(e, c), false)
	return e.outcome(shard.OK, false)
}

func (t *Tasks) endAttempt(e *entry, agent string, epoch uint64, as ending) {
	e.agent, e.epoch, e.ended = agent, epoch, as
	if e.attempts++; e.attempts == 0 {
		e.attempts-- // saturate instead of overflowing
	}
}

// afterFailure returns the task's next state after a failed attempt and sets its retry times.
func (t *Tasks) afterFailure(e *entry, retryable bool) shard.State {
	p := e.retryPolicy()
	e.notBefore = 0
	failures := e.failures() - e.recovery().outage.failures
	if !retryable || e.guarantee == shard.BestEffort || failures > p.MaxRetries {
		return shard.StateFailed
	}
	if delay := p.delayMillis(failures); delay > 0 {
		e.notBefore = t.now + delay
		return shard.StateSubmitted
	}
	e.ready = t.now
	return shard.StateReady
}

// maxDelayMillis caps delays at ten years, so that time arithmetic cannot overflow.
const maxDelayMillis = 10 * 365 * 24 * 3600 * 1000

// delayMillis returns the backoff after the n-th failed attempt.
func (p *RetryPolicy) delayMillis(n uint32) int64 {
	limit := int64(maxDelayMillis)
	if p.MaxDelayMillis > 0 {
		limit = min(limit, p.MaxDelayMillis)
	}
	d := min(p.InitialDelayMillis, limit)
	switch {
	case d == 0 || n <= 1:
	case p.Backoff == BackoffLinear:
		if d > limit/int64(n) {
			return limit
		}
		d *= int64(n)
	case p.Backoff == BackoffExponential:
		for ; n > 1 && d < limit; n-- {
			d *= 2
		}
	}
	return min(d, limit)
}

func (t *Tasks) due(id shard.TaskID) shard.Outcome {
	i, e := t.find(id)
	switch {
	case e == nil:
		return shard.Outcome{Code: shard.NotFound, ID: id}
	case t.applyTimers(i, e):
		return e.outcome(shard.OK, false)
	case e.state != shard.StateSubmitted || e.suspended() || e.notBefore > t.now || e.x != nil && len(e.x.Waits) > 0, e.queuedRun():
		return e.outcome(shard.NotDue, false)
	}
	e.notBefore = 0
	to := t.waitingState(e)
	t.rec = shard.Record{Verb: shard.VerbDue}
	t.move(i, e, to, false)
	return e.outcome(shard.OK, false)
}

// timeout finishes a task whose deadline has passed. A running effect becomes unknown instead, because it may have
// happened. If the task's lease is only in the leader's memory, held describes it, so that its attempt is counted and
// the audit log names the holder. Otherwise held is nil.
func (t *Tasks) timeout(id shard.TaskID, held *Interrupt) shard.Outcome {
	i, e := t.find(id)
	switch {
	case e == nil:
		return shard.Outcome{Code: shard.NotFound, ID: id}
	case e.state.Terminal() || e.deadline == 0 || e.deadline > t.now || e.state == shard.StateUnknown || e.state == shard.StateRollingBack:
		return e.outcome(shard.NotDue, false)
	case e.state == shard.StateRunning && e.guarantee == shard.ExactlyOnce:
		t.rec = shard.Record{Verb: shard.VerbTimeout, Agent: e.agent, Epoch: e.epoch}
		t.mayStillAct(e)
		return t.markUnknown(i, e, cause.DeadlinePassed, "the deadline passed while it ran")
	}
	t.setCause(e, cause.DeadlinePassed)
	e.notBefore = 0
	t.countInterrupted(e, held)
	agent, epoch := t.revokeLease(e)
	t.rec = shard.Record{Verb: shard.VerbTimeout, Agent: agent, Epoch: epoch}
	if x := e.x; x != nil && t.mayHaveStarted(e) && x.Terms.Rollback.Declared() && (x.Terms.OnFailure || x.Undo) { // an attempt started, so roll back its effect
		e.err = "the deadline passed"
		t.rollBackStarted(i, e, false)
		return e.outcome(shard.OK, false)
	}
	t.end(i, e, shard.StateTimedOut, held)
	return e.outcome(shard.OK, false)
}

func (t *Tasks) cancel(c *Cancel, held *Interrupt) shard.Outcome {
	return t.cancelAs(cause.Cancelled, c, held)
}

func (t *Tasks) cancelAs(code cause.Code, c *Cancel, held *Interrupt) shard.Outcome {
	if len(c.By) > wire.MaxNameBytes || len(c.Reason) > wire.MaxErrorBytes {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the reason or the caller name is too long"}
	}
	i, e := t.find(c.ID)
	switch {
	case e == nil:
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	case e.state == shard.StateCancelled, e.recovery().UndoCause == shard.StateCancelled && !e.stuck():
		return e.outcome(shard.OK, true)
	case t.awaitsFirstVerification(e):
		return t.cancelUnlessHappened(i, e, code, c)
	case e.state.Terminal() || e.state == shard.StateUnknown || e.state == shard.StateRollingBack:
		return e.outcome(shard.BadState, false)
	case e.state == shard.StateRunning && e.guarantee == shard.ExactlyOnce:
		t.requestCancel(e, code)
		t.rec = shard.Record{Verb: shard.VerbCancel, Actor: c.By, Agent: e.agent, Epoch: e.epoch, Detail: t.cancelReason(e, c)}
		t.mayStillAct(e)
		return t.markUnknown(i, e, cause.CancelledWhileRunning, CancelledWhileRunning)
	}
	t.setCause(e, code)
	e.notBefore = 0
	t.countInterrupted(e, held)
	agent, epoch := t.revokeLease(e)
	if c.Reason != "" {
		e.err = c.Reason
	}
	t.rec = shard.Record{Verb: shard.VerbCancel, Actor: c.By, Agent: agent, Epoch: epoch, Detail: t.cancelReason(e, c)}
	if e.x != nil && e.x.Undo && e.mayHaveEffect() {
		t.rollBackStarted(i, e, false)
		return e.outcome(shard.OK, false)
	}
	t.end(i, e, shard.StateCancelled, held)
	return e.outcome(shard.OK, false)
}

// retryable reports whether the task has ended in a way that a retry can follow.
func (e *entry) retryable() bool {
	if e.ended == endErased || e.x != nil && (e.x.Stuck || e.x.Role == RoleSaga) {
		return false
	}
	if e.awaitsUndo() {
		return false
	}
	if e.state == shard.StateRolledBack {
		r := e.recovery()
		return r.UndoCause != 0 && r.UndoCause != shard.StateRolledBack && !r.Undone && e.trimmed() == nil
	}
	return e.state == shard.StateFailed || e.state == shard.StateTimedOut || e.state == shard.StateCancelled
}

// retry applies a [Retry]. A workflow runs again from the failures that ended it or, if fromStep is not 0, from that
// position in its saved steps. [Tasks.planRewind] chooses the steps; an effect that has happened is not repeated.
func (t *Tasks) retry(c *Retry, fromStep uint32) shard.Outcome {
	if len(c.By) > wire.MaxNameBytes {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the caller name is too long"}
	}
	i, e := t.find(c.ID)
	if e != nil && i == 0 { // e was read from the checkpoint into a buffer that the next find, in t.awaited, overwrites
		own := *e
		e = &own
	}
	switch {
	case e == nil:
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	case e.state == shard.StateSubmitted && e.x.WaitsForToolApproval() && fromStep == 0:
		t.rec = shard.Record{Verb: shard.VerbRetry, Actor: c.By}
		return t.endToolWait(i, e)
	case e.suspended() && t.journal.Rules >= shard.Format4, e.waitsForCode() && t.journal.Rules >= shard.Format5:
		return t.wake(i, e, c.By, fromStep)
	case e.recovery().forChild && fromStep == 0 && (e.state == shard.StateCompleted || !e.state.Terminal() && !e.undoing()):
		return e.outcome(shard.OK, true) // a request to retry its failed child has retried this workflow; see [RetryForChild]
	case !e.retryable(), !t.awaited(e):
		return e.outcome(shard.BadState, false)
	case e.keyed() && len(t.keyOf(e).queued) >= MaxQueuedRuns:
		return e.rejectStep(shard.MailboxFull, "%d retried runs wait for its key, which is the limit", MaxQueuedRuns)
	case e.keyed() && customersDiffer(e.customer(), t.keyOf(e).currentCustomer(t.now)): // it would get that customer's state
		return foreignKey
	}
	choice := t.chooseOnNewState(e)
	if choice == RefuseOnNewState && mustRead(t.hasNewState(e, t.now)) {
		return e.rejectStep(t.choiceCode(), NewStateDetail)
	}
	if i == 0 { // reload from the checkpoint
		i, e = t.keep(e)
	}
	if choice != 0 {
		e.setOnNewState(choice)
	}
	return t.requeue(i, e, c.By, fromStep, false)
}

// requeue implements the retry of a finished, in-memory task. It clears the result, the attempts, the approvals and a
// deadline that has passed, and drops the saved steps that must run again.
//
// resumed is true if the same run continues, as when a workflow retries a child that has just failed in an outage. The
// task then keeps its approvals and its attempt numbers. Its earlier attempts are forgiven: they use none of its retries.
func (t *Tasks) requeue(i uint32, e *entry, by string, fromStep uint32, resumed bool) shard.Outcome {
	var plan *rewind
	if e.steps != nil {
		e.steps.forgiven = 0
		t.rewindGivenUp(i, e)
		plan = t.planRewind(e, fromStep)
	}
	t.storeSpecFields(e) // moves large payloads to the payload store, which a task from before format 3 has not done
	t.setResult(e, nil)
	e.notBefore = 0
	if resumed {
		e.steps.forgiven = e.attempts
	} else {
		e.attempts = 0
	}
	if e.deadline <= t.now {
		e.deadline = 0
	}
	if e.x != nil {
		e.x.Waits, e.x.Cancel, e.x.Undo = nil, false, false
		switch {
		case resumed:
		case e.x.Role != RoleCheck:
			e.x.Approvals = nil // a retry needs new approvals
		case t.journal.Rules >= shard.Format3:
			e.x.Approvals = slices.Clone(e.x.Approvals[:len(e.x.Approvals)-len(e.x.Consents())])
		}
	}
	floor := t.losses.Last().EpochFloor
	// The task may also have been retried in a history that a restore has lost, and that holder may still report. The
	// floor is above all epochs of that history (restored.go), so it rejects the report. An effect keeps its epoch,
	// because a low one makes [Tasks.move] verify it first.
	if e.guarantee != shard.ExactlyOnce && e.created <= t.restoredAt {
		t.raiseEpoch(e, floor)
	}
	// A task that was never ready or leased waits for its dependencies again. Only a lease has an epoch above the floor.
	if t.journal.Rules >= shard.Format2 && e.x != nil && e.ready == 0 && e.epoch <= floor {
		var v specView
		r := wire.NewReader(e.spec)
		v.read(&r)
		e.x.waitFor(v.after)
	}
	if t.journal.Rules >= shard.Format5 {
		e.recoveryForUpdate().RetriedMillis = t.now
	}
	former := t.runInput(e) // a keyed workflow's input is its key's state, which move may replace with a newer one
	to := t.waitingState(e)
	t.rec = shard.Record{Verb: shard.VerbRetry, Actor: by}
	t.move(i, e, to, false)
	if t.journal.Rules < shard.Format4 {
		t.retryStepsFormat3(i, e, fromStep)
	} else if plan != nil {
		t.applyRewind(i, e, plan)
	}
	e.resetRecovery()
	t.rewindStaleRun(i, e, former)
	if e.x != nil {
		for _, id := range slices.Clone(e.x.Waits) {
			t.await(e, id)
		}
	}
	return e.outcome(shard.OK, false)
}

func (t *Tasks) refused(c *Refused) shard.Outcome {
	if c.Code == shard.OK || c.Code.String() == "" || max(len(c.Verb), len(c.Agent)) > wire.MaxNameBytes {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the rejection code is invalid, or a name is too long"}
	}
	_, e := t.find(c.ID)
	if e == nil {
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	}
	t.refuse(e, c.Code, claim{verb: c.Verb, agent: c.Agent, epoch: c.Epoch})
	return e.outcome(shard.OK, false)
}

// retryPolicy decodes the policy from the spec on demand, because only failed attempts need it.
func (e *entry) retryPolicy() RetryPolicy {
	var v specView
	r := wire.NewReader(e.spec)
	v.readScheduling(&r)
	return v.retry
}
