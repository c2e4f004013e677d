package durable

import (
	"context"
	"errors"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// Middleware runs around an app's attempts and steps, for tracing, metrics or logs. Either function may be nil, and
// both must be safe for concurrent use.
//
// It stores nothing and changes no outcome. If it panics or does not call next, that is logged, and the work runs once.
type Middleware struct {
	// Attempt surrounds each call of a handler, including the replay after a suspension.
	Attempt func(ctx context.Context, info AttemptInfo, next Next)
	// Step surrounds each try of the function of a [Step], [Stream], [File] or [Map] item, and each replay of its outcome.
	Step func(ctx context.Context, info StepInfo, next Next)
}

// Next runs the work inside a [Middleware]. Call it on the same goroutine, with the given context or one derived from it.
type Next func(context.Context) Outcome

// Outcome is how an attempt or a try has ended. It is zero after a success.
type Outcome struct {
	Err error // nil unless the work has failed
	// Suspended means that the work was interrupted without failing: by a wait, a release, a stop or the end of its lease.
	Suspended bool
}

// AttemptInfo describes an attempt to a [Middleware].
type AttemptInfo struct {
	TaskID, Capability      string
	Attempt                 int    // starts at 1
	Traceparent, Tracestate string // W3C Trace Context; empty if the task has no trace
}

// StepInfo describes a step to a [Middleware].
type StepInfo struct {
	AttemptInfo
	Name     string // the full name
	Kind     string // [api.StepValue] or [api.StepFile]
	Try      int    // starts at 1
	Replayed bool   // the outcome is saved, so the function does not run
}

// hasMiddleware is false under client.Work, where a is nil.
func (a *Attempt) hasMiddleware() bool { return a != nil && len(a.app.middleware) > 0 }

func (a *Attempt) info() AttemptInfo {
	return AttemptInfo{TaskID: a.ID, Capability: a.Capability, Attempt: a.Number, Traceparent: a.Traceparent, Tracestate: a.lease.Tracestate}
}

// callHandler calls p inside the app's middleware.
func (a *Attempt) callHandler(handler *handlerContext, p performer) (any, error) {
	if !a.hasMiddleware() {
		return p(handler, a)
	}
	var result any
	var err error
	hook := func(ctx context.Context, m Middleware, next Next) {
		if m.Attempt == nil {
			next(ctx)
		} else {
			m.Attempt(ctx, a.info(), next)
		}
	}
	a.surround(handler, a.app.middleware, hook, func(ctx context.Context) Outcome {
		result, err = p(ctx, a)
		return outcomeOf(handler.Context, err)
	})
	return result, err
}

// invokeTry calls fn once, inside the app's middleware.
func (s *scope) invokeTry(ctx context.Context, set *settings, try int, fn stepFunction) tryResult {
	if !s.run.attempt.hasMiddleware() {
		return s.invokeWithin(ctx, set.timeout, fn)
	}
	var result tryResult
	s.surround(ctx, set, StepInfo{Try: try}, func(ctx context.Context) Outcome {
		result = s.invokeWithin(ctx, set.timeout, fn)
		if result.failure != nil && s.run.Context.Err() == nil && s.isUnwound() {
			return Outcome{Suspended: true}
		}
		return outcomeOf(s.run.Context, result.failure)
	})
	return result
}

// reportReplay shows the saved outcome of s to the app's middleware.
func (s *scope) reportReplay(ctx context.Context, set *settings) {
	if !s.run.attempt.hasMiddleware() {
		return
	}
	step, _ := s.run.step(s.name)
	var saved Outcome
	if step.State == api.StepFailed {
		saved.Err = savedError(&step)
	}
	s.surround(ctx, set, StepInfo{Try: max(int(step.Tries), 1), Replayed: true}, func(context.Context) Outcome { return saved })
}

func (s *scope) surround(ctx context.Context, set *settings, info StepInfo, work Next) {
	a := s.run.attempt
	info.AttemptInfo = a.info()
	info.Name = s.name
	info.Kind = api.StepValue
	if set.use == forFile {
		info.Kind = api.StepFile
	}
	hook := func(ctx context.Context, m Middleware, next Next) {
		if m.Step == nil {
			next(ctx)
		} else {
			m.Step(ctx, info, next)
		}
	}
	a.surround(ctx, a.app.middleware, hook, work)
}

// surround runs work exactly once, inside the hook of each middleware. A panic of work passes through them.
func (a *Attempt) surround(ctx context.Context, list []Middleware, hook func(context.Context, Middleware, Next), work Next) (result Outcome) {
	if len(list) == 0 {
		return work(ctx)
	}
	started, running := false, false
	next := func(ctx context.Context) Outcome {
		if !started {
			started = true
			running = true
			result = a.surround(ctx, list[1:], hook, work)
			running = false
		}
		return result
	}
	func() {
		defer func() {
			if running {
				return
			}
			if p := recover(); p != nil {
				a.app.log.Warn("a middleware has panicked, which is ignored", "layer", "L1", "task", a.ID, "error", p)
			} else if !started {
				a.app.log.Warn("a middleware has not called next, so the work runs after it", "layer", "L1", "task", a.ID)
			}
		}()
		hook(ctx, list[0], next)
	}()
	if running {
		panic("durable: the work has panicked inside a middleware that has recovered")
	}
	return next(ctx)
}

// outcomeOf describes the error of a handler or of a step's function. handler ends when the run is stopped.
func outcomeOf(handler context.Context, err error) Outcome {
	cause := context.Cause(handler)
	switch {
	case cause != nil && client.Failure(cause, nil).NoRetry: // fails the task, whatever the handler returns
		return Outcome{Err: cause}
	case err == nil:
		return Outcome{Suspended: errors.Is(cause, client.ErrSuspended)}
	case cause != nil && !errors.Is(cause, client.ErrAttemptTimeout), client.Failure(err, nil).Verdict == api.VerdictRelease:
		return Outcome{Suspended: true}
	}
	return Outcome{Err: err}
}
