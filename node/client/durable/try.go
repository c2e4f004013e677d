package durable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/internal/causes"
)

const (
	defaultStepRetries = 2
	defaultStepDelay   = 200 * time.Millisecond // doubles with each try
)

// stepFunction is the function of a step, with its input.
type stepFunction func(context.Context) (any, error)

// tryResult is the outcome of one call of a step's function.
type tryResult struct {
	value    any
	failure  error
	class    causes.Class // of the failure
	observed bool         // the function has used its context, so it may have returned early

	tries uint32 // for [api.StepRequest.Tries]
}

// isRefused reports whether the try has met an outage or a rate limit before the service did any work.
func (t *tryResult) isRefused() bool {
	return (t.class.Outage || t.class.RateLimited) && !causes.IsCutOff(t.failure)
}

// try calls fn until it succeeds or has no tries left. It returns the outcome to save, or an error
// if nothing must be saved.
func (s *scope) try(ctx context.Context, set *settings, fn stepFunction) (last tryResult, err error) {
	if err := s.admit(); err != nil {
		return last, err
	}
	r, effect := s.run, s.run.isEffect()
	if effect && set.outageWait != nil && *set.outageWait > 0 {
		return last, r.fail(fmt.Errorf("step %q: OutageWait could repeat the effect; return the outage with client.NotDone instead", s.name))
	}
	r.functions.Add(1)
	defer r.functions.Add(-1)
	s.overrideOutageWait(set.outageWait)
	inside, cancel := context.WithCancelCause(s.context(ctx))
	defer cancel(nil)
	if r.unwindsWaits() {
		s.allowUnwinding(cancel)
	}
	defer context.AfterFunc(r.Context, func() { cancel(context.Cause(r.Context)) })() // ctx may be detached from the handler's
	tries, failure, err := s.resumeBackoff(inside)
	if failure != nil {
		return tryResult{failure: failure}, err
	}
	for {
		tries++
		began := time.Now()
		last = s.invokeTry(inside, set, tries, fn)
		if wait := cmp.Or(s.pendingToolWait(), toolWaitIn(last.failure)); wait != nil {
			return last, s.release(wait)
		}
		if tries > 1 && r.protocol3 {
			last.tries = uint32(tries)
		}
		if last.failure == nil && last.observed {
			return last, r.cancelled(ctx)
		}
		if last.failure == nil {
			return last, nil
		}
		last.failure = cmp.Or(s.abandonedWait(last.failure), last.failure)
		marks := client.Failure(last.failure, nil)
		if marks.Verdict == api.VerdictRelease || effect && marks.NotDone { // these are about the task
			return last, last.failure
		}
		last.class = r.classOf(last.failure)
		if s.tokens.Swap(nil).hasText() && !last.isRefused() || r.wasInterrupted(&last, began) {
			last.class = causes.Class{Paid: true}
		}
		if reason := deferral(last.failure, last.class); reason != nil && r.defersAtOnce() {
			return last, s.release(reason)
		}
		final := marks.NoRetry || !effect && len(stepErrors(last.failure)) > 0 // another try would replay the inner failure
		again := false
		if !final && !r.skipsRetries(set, last.class) {
			if again, err = s.awaitNextTry(inside, set, tries, &last); err != nil {
				return last, err
			}
		}
		if err := r.cancelled(ctx); err != nil {
			return last, err
		}
		if !again && !final && r.proxyDown() {
			return last, s.release(client.Release(fmt.Errorf("the proxy was unavailable: %w", last.failure), causes.MinReset))
		}
		if !again {
			return last, nil
		}
		s.restart()
	}
}

// awaitNextTry waits after a failed try, and reports whether there is another one.
func (s *scope) awaitNextTry(ctx context.Context, set *settings, tries int, last *tryResult) (bool, error) {
	r, c := s.run, last.class
	retries, firstDelay := set.stepRetries(r.isEffect())
	counted := tries - len(s.backoffs.resets()) // a wait for a Retry-After uses no try
	hasTriesLeft := counted <= retries
	switch m := s.parent.rounds; {
	case !r.mayWait() || !c.Outage && c.Reset == 0:
	case m != nil:
		if m.postpone(s, last, hasTriesLeft, retries > 0) {
			s.restart()
			return false, errPostponed
		}
	case c.Reset > 0 || !hasTriesLeft:
		if delay := s.outageDelay(set, c, retries); delay > 0 {
			return s.waitOut(ctx, tries, delay, last.failure, c.Reset > 0)
		}
		hasTriesLeft = tries <= retries
	}
	if !hasTriesLeft {
		return false, nil
	}
	return s.backOff(ctx, tries, backoffDelay(firstDelay, counted), last.failure)
}

// outageDelay returns how long a step that is no item of a map waits after an outage, or 0.
func (s *scope) outageDelay(set *settings, c causes.Class, retries int) time.Duration {
	r := s.run
	if delay := r.outageDelay(s.backoffs, s.outageLimit(set), c.Reset); delay > 0 && c.Outage {
		return delay
	}
	r.mu.Lock()
	stalled := s.backoffs.since(r.mu.lastSuccess).resets()
	r.mu.Unlock()
	if len(stalled) < retries && r.waitsForReset(stalled, c.Reset) {
		return c.Reset
	}
	return 0
}

// outageLimit returns how long the step or map s waits for an outage in total.
func (s *scope) outageLimit(set *settings) time.Duration {
	if set.hasRetries() && set.outageWait == nil {
		return 0
	}
	for outer := s.parent; outer != nil; outer = outer.parent {
		if outer.rounds != nil && outer.rounds.hasGivenUp() {
			return 0
		}
	}
	return s.outageWait
}

// invoke calls fn once. inBranch looks for its name in a stack.
func (s *scope) invoke(ctx context.Context, fn stepFunction) tryResult {
	watched := &handlerContext{Context: ctx, lease: s.run.Context}
	value, failure := fn(watched)
	return tryResult{value: value, failure: failure, observed: watched.observed.Load()}
}

// cancelled is like stopped, except for the caller's own deadline, which is part of a step's outcome.
func (r *run) cancelled(ctx context.Context) error {
	if r.Context.Err() == nil && !errors.Is(ctx.Err(), context.Canceled) {
		return expiredTry(ctx)
	}
	return r.stopped(ctx)
}
