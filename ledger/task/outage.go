package task

import (
	"cmp"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A service that a task calls can be down for longer than the task's retries last. Only the holder can tell such an
// outage from another error, and only a parent's handler knows whether it has a fallback for its child. Since format 6:
//
//   - A task with a retry policy of its own uses only that policy.
//   - Any other task counts outages apart from its other failures. Progress resets both counts.
//   - An awaited child soon passes an outage on to its parent. If the parent does not catch it, the parent's next
//     attempt resumes the child, with its steps. Resuming a child is no progress, but a new step of the child is.
//   - A child that could not be resumed, as after a rollback or the loss of a lock, waits for as long as its parent would.

// OutageRetries is how often a task without a retry policy of its own is retried in an outage. It lasts 30 minutes.
const OutageRetries = 35

// resumeWithinMillis is how long after a child's outage a retry by its parent continues the same work, under the same
// approvals and deadline.
const resumeWithinMillis = 30 * 60_000

// outageJitter divides a backoff to give the most that is added to it.
const outageJitter = 4

// The codes of a [ChildReport] for a failed child that its parent can resume.
const (
	childOutage              = "outage"
	childOutageAfterProgress = "outage_after_progress"
)

// DefaultRetryPolicy returns the policy of a task that sets no retry option.
func DefaultRetryPolicy() RetryPolicy {
	return RetryPolicy{MaxRetries: 3, Backoff: BackoffExponential, InitialDelayMillis: 1000, MaxDelayMillis: 60_000}
}

// IsDefault reports whether the task's submitter has set no retry option.
func (p RetryPolicy) IsDefault() bool {
	p.WaitRetries = 0
	p.ParentRetries = 0
	return p == DefaultRetryPolicy()
}

func (p RetryPolicy) hasOutageTerms() bool {
	return p.Explicit || p.WaitRetries != 0 || p.ParentRetries != 0
}

// RetriesLasting returns how many retries of the default policy outlast a duration.
func RetriesLasting(millis int64) (retries uint32) {
	p := DefaultRetryPolicy()
	for millis > 0 {
		retries++
		delay := p.delayMillis(retries)
		if delay == p.MaxDelayMillis {
			return retries + uint32((millis-1)/delay)
		}
		millis -= delay
	}
	return retries
}

// RetriesForChild returns the ParentRetries of the task's children.
func (p RetryPolicy) RetriesForChild() uint32 {
	if p.IsDefault() {
		return p.ParentRetries
	}
	return max(p.MaxRetries, DefaultRetryPolicy().MaxRetries)
}

// outageState is a task's part in an outage. Progress resets it.
type outageState struct {
	failures  uint32 // attempts that ended in an outage, unless they count against its policy
	waiting   bool   // the task has more retries for this outage than for another error
	inStep    bool   // the latest outage was the uncaught error of a step's function
	resuming  bool   // an attempt has ended with the outage of a child, which the next ones resume
	resumed   bool   // a parent has retried it after an outage
	resumable bool   // it has failed, and has passed the outage on to its parent
}

// append also encodes a spent limit, for which Recovery has no flag left.
func (o *outageState) append(dst []byte, spent SpentLimit) []byte {
	hasLimit := spent != SpentLimit{}
	dst = append(wire.AppendUint(dst, uint64(o.failures)), packFlags(o.waiting, o.resumed, o.resumable, o.inStep, o.resuming, hasLimit))
	if hasLimit {
		dst = spent.append(dst)
	}
	return dst
}

func readOutageState(r *wire.Reader) (o outageState, spent SpentLimit) {
	o.failures = r.Uint32()
	flags := r.U8()
	o.waiting = flags&1 != 0
	o.resumed = flags&2 != 0
	o.resumable = flags&4 != 0
	o.inStep = flags&8 != 0
	o.resuming = flags&16 != 0
	if flags&32 != 0 {
		spent = readSpentLimit(r)
	}
	if flags >= 1<<6 || flags == 0 && o.failures == 0 {
		r.Fail("invalid state of an outage")
	}
	return o, spent
}

// InOutage reports whether the task has made no progress since an outage, and is retried until that ends.
func (r *Recovery) InOutage() bool { return r.outage.waiting || r.outage.resumed }

// RepeatsFailedStep reports whether the task's next new step is one that has failed in the outage. Its holder need not
// try that step again within an attempt.
func (r *Recovery) RepeatsFailedStep() bool { return r.InOutage() && r.outage.inStep }

// ResumesChild reports whether the task's next call is that of a child that has failed in an outage.
func (r *Recovery) ResumesChild() bool { return r.outage.resuming }

// afterOutage is afterFailure for a retryable attempt that ended in an outage. plan may be nil. See
// [EndAttempt] for givenLimit.
func (t *Tasks) afterOutage(e *entry, plan *rewind, givenLimit uint32) shard.State {
	p := e.retryPolicy()
	usesPolicy := !p.IsDefault()
	if e.x != nil && e.x.Role != RoleNone {
		usesPolicy = givenLimit == 0
	}
	if usesPolicy || e.guarantee == shard.BestEffort {
		to := t.afterFailure(e, true)
		if to == shard.StateSubmitted {
			e.notBefore += e.jitter(e.notBefore - t.now)
		}
		return to
	}
	limit, passesOn := givenLimit, false
	if givenLimit == 0 {
		limit, passesOn = e.outageLimit(&p, plan)
	}
	o := &e.recoveryForUpdate().outage
	o.failures++
	o.waiting = limit > p.MaxRetries
	o.inStep = plan != nil && len(plan.failures) > 0 && !plan.resumesChild()
	if o.failures > limit {
		o.resumable = passesOn
		e.notBefore = 0
		return shard.StateFailed
	}
	delay := p.delayMillis(o.failures)
	e.notBefore = t.now + delay + e.jitter(delay)
	return shard.StateSubmitted
}

// outageLimit returns how often a task with the default policy is retried in an outage, and whether its parent can then
// resume it.
func (e *entry) outageLimit(p *RetryPolicy, plan *rewind) (limit uint32, passesOn bool) {
	switch {
	case !e.isAwaitedChild():
		return OutageRetries, false
	case e.losesWorkOnFailure():
		return max(cmp.Or(p.ParentRetries, OutageRetries), p.WaitRetries), false
	case e.recovery().outage.resumed:
		return 0, true
	case plan.resumesChild(): // that child has used these retries already
		return p.WaitRetries, true
	}
	return max(p.MaxRetries, p.WaitRetries), true
}

// isAwaitedChild reports whether a step has created the task, and a parent still needs its outcome.
func (e *entry) isAwaitedChild() bool {
	if e.steps == nil || e.steps.path == nil {
		return false
	}
	for _, p := range e.steps.parents {
		if !p.detached && !p.released {
			return true
		}
	}
	return false
}

// losesWorkOnFailure reports whether a retry after a failure could not continue from the task's saved steps.
func (e *entry) losesWorkOnFailure() bool {
	return e.hasUndos() || e.recovery().openBlocks != "" || e.x != nil && e.x.Terms.OnFailure
}

// jitter returns an addition to a backoff that differs between tasks and attempts, and is equal on all replicas.
func (e *entry) jitter(delayMillis int64) int64 {
	h := wire.Mix(wire.HashBytes(uint64(e.attempts), e.id[:]), e.epoch)
	return int64(h % uint64(delayMillis/outageJitter+1))
}

// forgiveFailures makes the earlier attempts no longer count, unless the retry policy also bounds the tries of an
// effect or of a gate.
func (e *entry) forgiveFailures() {
	r := e.steps.recovery
	if e.guarantee != shard.ExactlyOnce && !e.gated() {
		e.steps.forgiven = e.attempts
		e.forgetCrashes()
		if r != nil {
			r.outage = outageState{}
		}
	} else if r != nil {
		r.outage.inStep, r.outage.resuming = false, false
	}
}

// canResume reports whether a failed child has passed on an outage, still has time to run, and has lost no lock.
func (t *Tasks) canResume(e *entry) bool {
	inTime := e.deadline == 0 || e.deadline > t.now
	r := e.recovery()
	return e.state == shard.StateFailed && r.outage.resumable && r.unlockedFrom == 0 && inTime
}

// outageCode returns the code with which a child that can be resumed reports its failure.
func (e *entry) outageCode() string {
	if r := e.recovery(); r.RetriedMillis != 0 && !r.outage.resumed {
		return childOutageAfterProgress
	}
	return childOutage
}

// retryChild retries a finished child for the call that has reached it.
func (t *Tasks) retryChild(i uint32, e *entry) {
	if !e.recovery().outage.resumable || !e.retryable() {
		t.retry(&Retry{ID: e.id, By: "ledger"}, 0)
		return
	}
	if i == 0 {
		i, e = t.keep(e)
	}
	recent := t.now-e.completed <= resumeWithinMillis
	lostLock := e.recovery().unlockedFrom != 0
	if lostLock || recent && !t.canResume(e) { // its failure is final until a person retries it
		e.steps.recovery.outage.resumable = false
		t.touch(i, e)
		return
	}
	o := &e.steps.recovery.outage
	resumed := outageState{resumed: true, inStep: o.inStep, resuming: o.resuming}
	*o = resumed // for the event of the retry, which then resets it
	t.requeue(i, e, "ledger", 0, recent)
	e.steps.recovery.outage = resumed
}

// noteChildOutage marks a child step that has just got the error and code of a report. The success of a resumed child
// is progress, as are its new steps.
func (e *entry) noteChildOutage(s *Step) {
	s.Outage = s.Code == childOutage || s.Code == childOutageAfterProgress
	s.Retryable = s.Outage && !s.Detached
	advanced := s.Error == "" || s.Code == childOutageAfterProgress
	awaited := !s.Detached && !s.Unreached && !e.state.Terminal()
	if advanced && awaited && e.recovery().outage.resuming {
		e.forgiveFailures()
	}
	if s.Outage {
		s.Code = shard.StateFailed.String()
	}
}

// resumeUnseen lets the next attempt resume a child that has failed in an outage during its parent's backoff.
// Otherwise concurrent children would each need an attempt of their own after the outage.
func (t *Tasks) resumeUnseen(i uint32, e *entry, s *Step) {
	if s.Retryable && !s.Unreached && e.awaitsRetry() {
		s.Resume = true
		e.recoveryForUpdate().outage.resuming = true
		t.rewindChild(i, e, s)
	}
}

// resumesChild reports whether one of the failures that run again is a child's outage. w may be nil.
func (w *rewind) resumesChild() bool {
	if w == nil {
		return false
	}
	for _, s := range w.failures {
		if s.Kind == StepChild {
			return true
		}
	}
	return false
}
