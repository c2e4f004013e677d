package durable

// Only the SDK can tell an outage from another error. It reports that with a step's failure and with the settlement, and
// the cluster decides how long the task is retried.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/internal/causes"
)

// startedChildWait is how long a child of [Start] outlasts an outage, because no parent resumes it.
const startedChildWait = 30 * time.Minute

// OutageWait makes steps and children wait out an outage for at least d before they return a [*StepError].
// The wait holds no slot, survives a restart and ends before the task's deadline. Other errors do not wait.
//
// It applies to a handler's declaration, a step, a map or a call; see also [Config.OutageWait]. The nearest one wins,
// and 0 turns it off. A step with its own [Retries] does not inherit it. A step of an [Effect] cannot have it.
func OutageWait(d time.Duration) Option {
	const where = "the option OutageWait applies only to a handler's declaration, a step's function, a Map or a child"
	return option{forHandler | forFunction | forChild | forChildren, where, func(s *settings) error {
		if err := checkOutageWait(d); err != nil {
			return err
		}
		if s.use&forHandler != 0 {
			s.handlerOutageWait = &d
		} else {
			s.outageWait = &d
		}
		return nil
	}}
}

func checkOutageWait(d time.Duration) error {
	if d < 0 || d > api.MaxStepWait {
		return fmt.Errorf("the outage wait %v is out of range; use 0 to 366 days", d)
	}
	return nil
}

// overrideOutageWait applies the option of the operation s, if it has one.
func (s *scope) overrideOutageWait(own *time.Duration) {
	if own != nil {
		s.outageWait = *own
		s.hasOutageWait = true
	}
}

// childOutageWait returns the seconds for which the child of w retries an outage, or 0 for the cluster's default.
func (s *scope) childOutageWait(w *Wait) float64 {
	switch {
	case !s.run.reportsOutages || w.kind != api.StepChild:
		return 0
	case w.outageWait != nil:
		return w.outageWait.Seconds()
	case w.started && w.request.Detached:
		return 0
	case w.started:
		return max(s.outageWait, startedChildWait).Seconds()
	}
	return s.outageWait.Seconds()
}

// classOf classifies the error of a handler or of a step's function. A model client's error does not always show what was
// called, so every timeout counts as paid once the handler has used the proxy.
func (r *run) classOf(err error) causes.Class {
	c := causes.Classify(err)
	timedOut := c.TimedOut || !c.Outage && causes.Is(err, context.DeadlineExceeded)
	if timedOut && r.proxy.Load() != nil {
		c = causes.Class{TimedOut: true, Paid: true}
	}
	return r.attempt.reclassify(err, c)
}

// reclassify lets [Config.IsOutage] override the built-in class of an error. a may be nil.
func (a *Attempt) reclassify(err error, builtIn causes.Class) (c causes.Class) {
	if a == nil || a.app.isOutage == nil {
		return builtIn
	}
	_, stopped := errors.AsType[interrupted](err)
	fromSDK := stopped || errors.Is(err, causes.ErrSaved) || errors.Is(err, errTryTimedOut)
	if fromSDK || client.Failure(err, nil).NoRetry {
		return builtIn
	}
	defer func() {
		if p := recover(); p != nil {
			a.app.log.Warn("IsOutage has panicked, so the built-in rules apply", "layer", "L1", "task", a.ID, "error", p)
			c = builtIn
		}
	}()
	switch outage, decided := a.app.isOutage(err); {
	case !decided:
		return builtIn
	case outage:
		return causes.Class{Outage: true, Reset: builtIn.Reset, RateLimited: builtIn.RateLimited}
	}
	return causes.Class{Paid: builtIn.Paid, Rejected: builtIn.Rejected}
}

// skipsRetries reports whether a step leaves its further tries to the task's next attempt. That keeps the workflows
// that wait for a service out of the slots, and limits the repetitions of a paid or rejected call.
func (r *run) skipsRetries(set *settings, c causes.Class) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	stillDown := c.Outage && r.afterOutage && r.mu.lastSuccess <= r.replayed
	paidAgain := c.Paid && r.Lease.Attempt > 1
	return r.reportsOutages && !set.hasRetries() && (stillDown || paidAgain || c.Rejected)
}

// allOutages reports whether each of the named steps has failed in an outage, and returns their longest reset time.
// Call with the lock held.
func (r *run) allOutages(names []string) (c causes.Class) {
	c.Outage = len(names) > 0
	for _, name := range names {
		c.Outage = c.Outage && r.mu.steps[name].Outage
		c.Reset = max(c.Reset, r.mu.resets[name])
	}
	return c
}

// noteOutage sets the fields of a settlement that only the run can decide. Call with the lock held.
func (r *run) noteOutage(s *api.Settlement) {
	if s.Verdict == api.VerdictComplete || r.Context.Err() != nil {
		return
	}
	if r.mu.handlerErr != nil && r.classOf(r.mu.handlerErr).Paid {
		s.Outage = false
	}
	if c := r.allOutages(r.returnedFailures(s)); c.Outage {
		c.Report(s, r.Lease)
	}
}

// noteDelivered records that the handler receives the failure of the step name. Call with the lock held.
func (s *scope) noteDelivered(name string) {
	r := s.run
	r.mu.received[name] = len(r.mu.claims)
	step := r.mu.steps[name]
	isNew := step.At.After(r.lastOpened)
	if step.Outage && step.Retryable && isNew && s.outageWait == 0 && r.mu.firstOutage == "" {
		r.mu.firstOutage = name
	}
}

// awaitSiblings delays the saved outage of an earlier run until the other goroutines have reached their steps. If the
// handler got it first, they would look like its reaction, which makes the failure final. Call with the lock held.
func (s *scope) awaitSiblings() {
	r := s.run
	replayed := slices.ContainsFunc(s.steps, func(name string) bool {
		step := r.mu.steps[name]
		return step.Outage && step.Retryable && step.Seq <= r.replayed && step.At.After(r.lastOpened)
	})
	if replayed && s.turn.pending == 0 && inBranch() {
		s.waitWhile(unrequestedWait, func() bool { return true })
	}
}

// warnOfFinalOutage names the remedy if the handler has gone on after an outage. Call with the lock held.
func (r *run) warnOfFinalOutage(s *api.Settlement) {
	name := r.mu.firstOutage
	if name == "" {
		return
	}
	// Another goroutine may have claimed a step that has never run, or one inside a function that began earlier.
	isWork := func(claim string) bool {
		step := r.mu.steps[claim]
		isPassive := step.Kind == api.StepUndo || strings.Contains(claim, publishPrefix)
		return step.Seq > r.mu.steps[name].Seq && !isPassive && !r.mu.isEnclosed(claim)
	}
	if s.Verdict == api.VerdictComplete || slices.ContainsFunc(r.mu.claims[r.mu.received[name]:], isWork) {
		r.log.Warn("a step's outage is final, because the handler has gone on", "layer", "L1", "task", r.Lease.TaskID, "step", name,
			"hint", "set OutageWait to make the step wait, or Retries for a deliberate fallback")
	}
}
