package durable

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const (
	defaultStepRetries = 2
	defaultStepDelay   = 200 * time.Millisecond // doubles with each try
	maxStepDelay       = 30 * time.Second

	backoffInfix = "/!try" // the sleep after try n of a step is STEP/!tryn
	// maxStepsForBackoff is the number of steps from which a task saves no backoffs, so that they do not exhaust its limit.
	maxStepsForBackoff = api.MaxSteps / 2
)

// stepFunction is the function of a step, with its input.
type stepFunction func(context.Context) (any, error)

// tryResult is the outcome of one call of a step's function.
type tryResult struct {
	value    any
	failure  error
	observed bool // the function has used its context, so it may have returned early

	tries uint32 // for [api.StepRequest.Tries]
}

// try calls fn until it succeeds or has no tries left. It returns the outcome to save, or an error
// if nothing must be saved.
func (s *scope) try(ctx context.Context, set *settings, fn stepFunction) (last tryResult, err error) {
	if err := s.admit(); err != nil {
		return last, err
	}
	r, effect := s.run, s.run.isEffect()
	r.functions.Add(1)
	defer r.functions.Add(-1)
	retries, firstDelay := set.stepRetries(effect)
	inside, cancel := context.WithCancelCause(s.context(ctx))
	defer cancel(nil)
	defer context.AfterFunc(r.Context, func() { cancel(context.Cause(r.Context)) })() // ctx may be detached from the handler's
	tries, failure := s.savedTries()
	if tries > 0 {
		if again, err := s.sleepAfter(inside, tries, 0, failure); !again {
			return tryResult{failure: failure}, err
		}
	}
	for {
		tries++
		last = s.invokeWithin(inside, set.timeout, fn)
		if tries > 1 && r.protocol3 {
			last.tries = uint32(tries)
		}
		if last.failure == nil && last.observed {
			return last, r.cancelled(ctx)
		}
		if last.failure == nil {
			return last, nil
		}
		marks := client.Failure(last.failure, nil)
		if marks.Verdict == api.VerdictRelease || effect && marks.NotDone { // these are about the task
			return last, last.failure
		}
		if reason := deferral(last.failure); reason != nil && r.defersAtOnce() {
			return last, s.release(reason)
		}
		final := marks.NoRetry || !effect && len(stepErrors(last.failure)) > 0 // another try would replay the inner failure
		again := false
		if tries <= retries && !final {
			if again, err = s.backOff(inside, tries, backoffDelay(firstDelay, tries), last.failure); err != nil {
				return last, err
			}
		}
		if err := r.cancelled(ctx); err != nil {
			return last, err
		}
		if !again && !final && r.proxyDown() {
			return last, s.release(client.Release(fmt.Errorf("the proxy was unavailable: %w", last.failure), minDeferral))
		}
		if !again {
			return last, nil
		}
		s.restart()
	}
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

// backoffDelay returns the delay after the given number of tries.
func backoffDelay(first time.Duration, tries int) time.Duration {
	delay := first
	for n := 1; n < tries && delay < maxStepDelay; n++ {
		delay = min(2*delay, maxStepDelay)
	}
	return delay
}

func (s *scope) backoffName(tries int) string { return s.name + backoffInfix + strconv.Itoa(tries) }

// savedTries returns the number and the error of the last try whose backoff is saved.
func (s *scope) savedTries() (tries int, failure error) {
	r := s.run
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range r.mu.below[s.name] {
		n, err := strconv.Atoi(strings.TrimPrefix(name, s.name+backoffInfix))
		if err != nil {
			continue
		}
		r.mu.used[name] = true
		if n > tries {
			tries = n
			failure = errors.New(r.mu.steps[name].Error)
		}
	}
	return tries, failure
}

// backOff waits after a failed try, and reports whether the next one may start. A long delay is a sleep, which lets
// the task be suspended.
func (s *scope) backOff(ctx context.Context, tries int, delay time.Duration, failure error) (bool, error) {
	r := s.run
	r.mu.Lock()
	steps := max(len(r.mu.used), len(r.mu.steps))
	r.mu.Unlock()
	fits := steps < maxStepsForBackoff && checkLength(s.backoffName(tries)) == nil
	suspendable := r.protocol3 && !r.isEffect()
	switch {
	case delay > suspendAfter && suspendable && fits:
		return s.sleepAfter(ctx, tries, min(delay, api.MaxStepWait), failure)
	case r.attempt.inTest():
		return ctx.Err() == nil, nil
	}
	return pause(ctx, delay), nil
}

// sleepAfter is backOff with a sleep step, which may already be saved.
func (s *scope) sleepAfter(ctx context.Context, tries int, delay time.Duration, failure error) (bool, error) {
	r, name := s.run, s.backoffName(tries)
	sleep, err := begin(ctx, func(*scope) error {
		r.mu.used[name] = true
		return nil
	})
	if err == nil {
		defer sleep.end()
		w := OnSleep(name, delay)
		w.request.Error = errorText(failure)
		err = sleep.ensure(ctx, []string{name}, []Wait{w})
	}
	if err == nil {
		err = r.await(ctx, 1, name)
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return false, r.cancelled(ctx)
	}
	return err == nil, err
}
