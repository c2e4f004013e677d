package durable

// A release waits until the running steps are saved. Those steps may be waiting for a lock that the released step, or a
// step around it, holds. A step is therefore released only after its function has returned, and the functions around it
// are then unwound from the inside out, unless the app has [Config.DisableUnwindWaits].
//
// Invariants:
//   - A function is unwound only when no operation inside it is busy, so no step's result is lost.
//   - To that function, it looks like the end of the attempt: its context ends, and no further operation or proxied POST
//     request starts inside it.
//   - The outcome of an unwound function is not saved.

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// maxReleaseWait is how long a release waits for running steps, which may be waiting for the released one.
const maxReleaseWait = 5 * time.Minute

var (
	errDraining = client.Release(errors.New("the worker has stopped between two steps"), 0)
	errReplay   = client.Release(errors.New("the test runner replays the handler"), 0)
)

// admit returns an error if the function of s must not start. A run ends only between top-level
// steps, because an enclosing function would have to run again.
func (s *scope) admit() error {
	r := s.run
	r.mu.Lock()
	releasing := r.mu.release != nil
	failing := r.mu.failing
	r.mu.Unlock()
	if failing && len(s.enclosing) == 0 {
		return errFinished
	}
	if len(s.enclosing) == 0 && repeatable(r.Lease.Guarantee) && (releasing || r.Draining != nil && r.Draining()) {
		return s.release(errDraining)
	}
	r.attempt.endReplay()
	return nil
}

// release gives the task back once the running steps are saved, whatever the handler returns. reason is
// a [client.Release]. It returns when the context of the enclosing function or of the handler has ended.
func (s *scope) release(reason error) error {
	r := s.run
	r.mu.Lock()
	if r.mu.release == nil && r.Context.Err() == nil {
		r.mu.release = reason
	}
	s.leave()
	var unwound chan struct{}
	for outer := s.parent; outer != nil && unwound == nil; outer = outer.parent {
		if u := outer.unwinder; u != nil {
			u.reason = cmp.Or(u.reason, reason)
			unwound = u.done
		}
	}
	s.markReleased()
	r.reconsider()
	r.mu.Unlock()
	overdue := time.AfterFunc(maxReleaseWait, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		_ = r.interrupt(reason) // the blocked operations return it
	})
	context.AfterFunc(r.Context, func() { overdue.Stop() })
	select {
	case <-unwound:
	case <-r.Context.Done():
	}
	if r.Context.Err() != nil {
		return stopError(r.Context)
	}
	return interrupted{interrupted{reason, client.ErrStopped}, context.Canceled}
}

// markReleased stops counting s as busy. Call with the lock held.
func (s *scope) markReleased() {
	wasBusy := s.busy()
	s.released = true
	s.addBusy(-wasBusy)
}

// unwinder ends the function of a step after an operation inside it was released. The run's lock guards it.
type unwinder struct {
	cancel  context.CancelCauseFunc // of the function's context
	reason  error                   // of the first release
	done    chan struct{}           // closed after cancel
	unwound bool                    // done is closed
}

func (r *run) unwindsWaits() bool { return r.attempt == nil || !r.attempt.app.disableUnwindWaits }

// allowUnwinding makes s a step whose function has a context that cancel ends.
func (s *scope) allowUnwinding(cancel context.CancelCauseFunc) {
	s.run.mu.Lock()
	defer s.run.mu.Unlock()
	s.unwinder = &unwinder{cancel: cancel, done: make(chan struct{})}
}

// unwindIfIdle ends the function of s if the operations inside it only wait for a release. Call with the lock held.
func (s *scope) unwindIfIdle() {
	u := s.unwinder
	isDue := u != nil && u.reason != nil && !u.unwound
	if !isDue || s.busyInside > 0 {
		return
	}
	u.unwound = true
	s.toolWait = cmp.Or(s.toolWait, u.reason)
	u.cancel(interrupted{u.reason, client.ErrStopped})
	close(u.done)
	s.markReleased()
}

// isUnwound reports whether the function of s was ended for a release.
func (s *scope) isUnwound() bool {
	s.run.mu.Lock()
	defer s.run.mu.Unlock()
	return s.unwinder != nil && s.unwinder.unwound
}

// enclosingWait returns the reason why a step around s will not be saved, or nil.
func (s *scope) enclosingWait() error {
	for outer := s.parent; outer.parent != nil; outer = outer.parent {
		if wait := outer.pendingToolWait(); wait != nil {
			return wait
		}
	}
	return nil
}

// interrupt ends the handler's context in good order, and returns the error for the handler.
func (r *run) interrupt(reason error) error {
	r.Stop(interrupted{reason, client.ErrStopped})
	return stopError(r.Context)
}

func (r *run) isEffect() bool { return api.ExactlyOnce(r.Lease.Guarantee) }

// repeatable reports whether the SDK may interrupt an attempt and have it run again.
func repeatable(guarantee string) bool {
	return !api.ExactlyOnce(guarantee) && guarantee != "best_effort"
}

// deliver waits for the turn of s, whose steps have finished. In the test runner, it ends a run that has
// saved a step, unless that would interrupt another one.
func (s *scope) deliver() error {
	r := s.run
	r.mu.Lock()
	defer r.mu.Unlock()
	s.freeNames(false)
	s.awaitSiblings()
	s.awaitTurn()
	for _, name := range s.steps {
		if r.mu.steps[name].State == api.StepFailed {
			s.noteDelivered(name)
		}
	}
	if s.turn.end.After(r.lastOpened) { // no earlier run has got further
		r.attempt.endReplay()
	}
	if r.attempt.inTest() && r.mu.saved && r.functions.Load() == 0 && r.mu.root.busyInside == 1 && !r.isEffect() && r.mu.release == nil && r.Context.Err() == nil {
		r.mu.release = errReplay
		return r.interrupt(errReplay)
	}
	return nil
}
