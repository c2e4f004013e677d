package durable

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"
)

const (
	timedOutCode = "timed_out"
	// timeoutGrace is how long a function may take to return after its timeout, before it is abandoned.
	timeoutGrace = 100 * time.Millisecond
)

var errTryTimedOut = errors.New(timedOutCode + ": the function did not return within its timeout")

// timedTryKey holds the context of the innermost try with a [Timeout].
type timedTryKey struct{}

// expiredTry returns an error if ctx belongs to a try that has timed out, even if it was detached from its deadline.
func expiredTry(ctx context.Context) error {
	if try, ok := ctx.Value(timedTryKey{}).(context.Context); ok && errors.Is(context.Cause(try), errTryTimedOut) {
		return context.Cause(try)
	}
	return nil
}

// invokeWithin calls fn once, within its own timeout in seconds and those of the enclosing steps.
func (s *scope) invokeWithin(ctx context.Context, timeout *float64, fn stepFunction) (result tryResult) {
	if timeout != nil {
		limit := time.Duration(*timeout * float64(time.Second))
		limited, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("%w of %v", errTryTimedOut, limit))
		defer cancel()
		ctx = context.WithValue(limited, timedTryKey{}, limited)
	}
	try, timed := ctx.Value(timedTryKey{}).(context.Context)
	switch {
	case !timed:
		return s.invoke(ctx, fn)
	case s.run.isEffect(): // a verifier must not run while the function can still act
		result = s.invoke(ctx, fn)
	default:
		result = s.invokeOrAbandon(ctx, try.Done(), fn)
	}
	if err := expiredTry(ctx); err != nil {
		s.run.waitUntil(s.run.Context, func() bool { return s.inner == 0 }) // the next try needs their names
		return tryResult{failure: err}
	}
	return result
}

// invokeOrAbandon calls fn in a goroutine. If that outlasts the timeout of its try, it returns the zero result.
func (s *scope) invokeOrAbandon(ctx context.Context, tryEnded <-chan struct{}, fn stepFunction) tryResult {
	r := s.run
	var result *tryResult
	var panicked string
	returned := make(chan struct{})
	r.timed.Add(1)
	go func() {
		defer close(returned)
		defer func() {
			if result == nil {
				panicked = fmt.Sprintf("%v\n%s", recover(), debug.Stack())
			}
			r.timed.Add(-1)
			r.mu.Lock()
			defer r.mu.Unlock()
			r.reconsider()
		}()
		result = new(s.invoke(ctx, fn))
	}()
	var abandon <-chan time.Time
	select {
	case <-returned:
	case <-tryEnded:
		if expiredTry(ctx) != nil {
			abandon = time.After(timeoutGrace)
		}
	}
	select {
	case <-returned:
	case <-abandon:
		r.log.Warn("a step's function ignores its context, and is abandoned after its timeout", "layer", "L1", "task", r.Lease.TaskID, "step", s.name)
		return tryResult{}
	}
	if result == nil {
		panic(panicked) // in the caller's goroutine, as without a timeout
	}
	return *result
}
