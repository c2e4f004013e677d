package durable

// A step's failure is saved before the handler sees it, so that a replay takes the same branch. If the handler returns
// the failure, the run names the step as uncaught, and the cluster deletes it before the next attempt.

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/internal/causes"
)

// stepErrors returns the step errors that err wraps or joins.
func stepErrors(err error) (found []*StepError) {
	switch e := err.(type) {
	case *StepError:
		return []*StepError{e}
	case interface{ Unwrap() error }:
		return stepErrors(e.Unwrap())
	case interface{ Unwrap() []error }:
		for _, cause := range e.Unwrap() {
			found = append(found, stepErrors(cause)...)
		}
	}
	return found
}

// defersAtOnce reports whether a rate limit in a step defers the task before the handler can see it.
func (r *run) defersAtOnce() bool {
	catchable := r.protocol3 && !r.strict && r.proxy.Load() == nil
	return repeatable(r.Lease.Guarantee) && !catchable
}

// classify sets the fields of q that say how a function's failure is retried.
func (r *run) classify(q *api.StepRequest, set *settings, last *tryResult) {
	failure := last.failure
	permanent := client.Failure(failure, nil).NoRetry // also if an inner step is not retryable
	q.Permanent = r.protocol2 && permanent
	if !r.protocol3 || permanent {
		return
	}
	var inner []string
	release := deferral(failure, last.class)
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range stepErrors(failure) {
		inner = append(inner, e.Name)
		if release == nil {
			release = r.mu.rateLimits[e.Name]
		}
	}
	passedOn := r.allOutages(inner)
	q.Outage = r.reportsOutages && (last.class.Outage || passedOn.Outage)
	r.mu.resets[q.Name] = max(last.class.Reset, passedOn.Reset)
	if r.isEffect() {
		return
	}
	limited := release != nil && repeatable(r.Lease.Guarantee)
	if limited {
		r.mu.rateLimits[q.Name] = release
	}
	q.Retryable = limited || len(inner) > 0 || !set.hasRetries()
	q.Permanent = len(r.mu.rateLimits) > 0 // the cluster must not defer the task for a limit that the handler sees
	if len(inner) == 0 && !last.class.Outage && causes.IsClientError(failure) {
		q.Permanent = true // another call's outage does not explain it
	}
}

// HandlerFailed notes the error of the handler that was given ctx. After a step's error, it lets the running steps
// finish, because the next attempt would repeat them. It does the same after any error that may start a rollback.
func (r *run) HandlerFailed(ctx context.Context, err error) {
	undos := r.hasUndos()
	r.mu.Lock()
	r.mu.handlerErr = err
	repeats := len(stepErrors(err)) > 0 && r.protocol3 && !r.isEffect()
	r.mu.failing = repeats || undos
	r.reconsider()
	r.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, maxReleaseWait)
	defer cancel()
	r.waitUntil(ctx, func() bool { return !r.mu.failing || r.mu.root.busyInside == 0 })
	if undos && !r.attempt.inTest() { // as long as the cluster waits for a stopped worker
		ctx, cancel := context.WithTimeout(ctx, time.Duration(r.Lease.LeaseSeconds*float64(time.Second)))
		defer cancel()
		r.waitUntil(ctx, func() bool { return r.timed.Load() == 0 })
	}
}

// returnedFailures returns the names of the failed steps whose errors the handler has returned. Call with the lock held.
func (r *run) returnedFailures(s *api.Settlement) (names []string) {
	for _, e := range stepErrors(r.mu.handlerErr) {
		if r.mu.steps[e.Name].State == api.StepFailed {
			names = append(names, e.Name)
		}
	}
	if r.mu.handlerErr == nil { // a panic or a [client.WorkConfig.Perform] leaves only the text
		for name, step := range r.mu.steps {
			if step.State == api.StepFailed && strings.Contains(s.Error, savedError(&step).Error()) {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// concurrentSteps returns the steps that ran beside the failures: they began before the handler had received any, so
// they are no reaction. That includes retryable failures which no step has followed, because a group of goroutines
// returns only one of its errors. Call with the lock held.
func (r *run) concurrentSteps(failures []string) (names []string) {
	claims, first := len(r.mu.claims), r.mu.steps[failures[0]].Seq
	for _, name := range failures {
		claims = min(claims, r.mu.received[name])
		first = min(first, r.mu.steps[name].Seq)
	}
	for _, name := range slices.Backward(r.mu.claims[:claims]) {
		step := r.mu.steps[name]
		concurrent := step.Seq > first
		if step.State == api.StepFailed {
			received, seen := r.mu.received[name]
			followed := seen && received < len(r.mu.claims)
			concurrent = step.Retryable && !followed && !slices.Contains(failures, name)
		}
		if concurrent && !r.mu.isEnclosed(name) {
			names = append(names, name)
		}
	}
	return names
}

// isEnclosed reports whether a finished function contains the step.
func (h *history) isEnclosed(name string) bool {
	for path := range paths(name) {
		if path != name && h.steps[path].Kind == api.StepValue {
			return true
		}
	}
	return false
}

// noteUncaught adds the steps that end the attempt to the run's findings. Call with the lock held.
func (r *run) noteUncaught(s *api.Settlement) {
	failed := s.Verdict != api.VerdictComplete && r.Context.Err() == nil
	overridden := r.mu.release != nil || r.mu.suspending != nil
	supported := r.protocol3 && !r.isEffect()
	if !failed || overridden || !supported {
		return
	}
	names := r.returnedFailures(s)
	final := slices.ContainsFunc(names, func(name string) bool { return !r.mu.steps[name].Retryable })
	if len(names) == 0 || final && !s.NoRetry { // the handler was interrupted, and its replay must get the same error
		return
	}
	names = append(names, r.concurrentSteps(names)...)
	r.mu.uncaught = names[:min(len(names), api.MaxStepBatch)]
	if s.NoRetry || s.Verdict == api.VerdictRelease { // the handler has decided
		return
	}
	s.Verdict = api.VerdictFail
	for _, name := range names {
		if release := r.mu.rateLimits[name]; release != nil {
			r.mu.release = release
		}
	}
}
