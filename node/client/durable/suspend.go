package durable

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const (
	suspendAfter = time.Second
	// suspendSoon replaces suspendAfter if only a distant time is awaited. It lets goroutines that the
	// handler has just started reach their steps.
	suspendSoon   = 100 * time.Millisecond
	suspendInTest = 5 * time.Millisecond
)

// wait is an operation that waits until enough of its steps have finished.
type wait struct {
	names []string
	need  int // how many more
	over  chan struct{}
	timed bool // its context has a deadline, which a suspension would lose

	parked bool // it has no steps; see [run.park]
}

// lockUnlessSuspended takes the run's lock. Once a suspension is decided, the handler makes no
// progress unless the cluster refuses it.
func (r *run) lockUnlessSuspended(ctx context.Context) error {
	for {
		err := r.stopped(ctx)
		r.mu.Lock()
		refused, finished := r.mu.suspending, r.mu.finished
		if err == nil && r.Context.Err() != nil { // it was stopped under the lock
			err = stopError(r.Context)
		}
		if err == nil && refused == nil && !finished {
			return nil
		}
		switch r.mu.Unlock(); {
		case refused != nil && errors.Is(err, client.ErrRevoked): // the end of the lease may be noticed before the response
			return interrupted{client.ErrSuspended, context.Canceled}
		case err != nil:
			return err
		case finished:
			return errFinished
		}
		select {
		case <-refused:
		case <-r.Context.Done():
		}
	}
}

// await blocks the current operation until need of the named steps have finished.
func (r *run) await(ctx context.Context, need int, names ...string) error {
	return r.block(ctx, &wait{need: need}, names)
}

func (r *run) block(ctx context.Context, w *wait, names []string) error {
	w.over = make(chan struct{})
	_, w.timed = ctx.Deadline()
	if err := r.lockUnlessSuspended(ctx); err != nil {
		return err
	}
	for _, name := range names {
		if r.mu.steps[name].State == api.StepOpen {
			w.names = append(w.names, name)
		} else {
			w.need--
		}
	}
	if w.need <= 0 {
		r.mu.Unlock()
		return nil
	}
	for _, name := range w.names {
		r.mu.awaited[name] = w
	}
	r.mu.waits[w] = struct{}{}
	r.mu.root.busyInside--
	if r.reconsider(); !r.mu.polling {
		r.mu.polling = true
		r.poller.Go(r.poll)
	}
	r.mu.Unlock()
	select {
	case <-w.over:
	case <-ctx.Done():
	case <-r.Context.Done():
	}
	r.mu.Lock()
	r.endWait(w)
	r.mu.Unlock()
	if err := r.lockUnlessSuspended(ctx); err != nil {
		return err
	}
	r.mu.Unlock()
	return nil
}

// endWait ends w unless it has ended. Call with the lock held.
func (r *run) endWait(w *wait) {
	if _, open := r.mu.waits[w]; !open {
		return
	}
	for _, name := range w.names {
		delete(r.mu.awaited, name)
	}
	delete(r.mu.waits, w)
	close(w.over)
	r.mu.root.busyInside++
	r.reconsider()
}

// poll follows the task's steps while an operation waits.
func (r *run) poll() {
	for {
		r.mu.Lock()
		after, polling := r.mu.next, len(r.mu.waits) > 0 && r.requests.Err() == nil
		r.mu.polling = polling
		if r.mu.Unlock(); !polling {
			return
		}
		page, err := persist(r.requests, r, func(ctx context.Context) (api.StepPage, error) {
			return r.store.Steps(ctx, r.Lease.TaskID, after, longPoll)
		})
		if rejection(err) != nil {
			r.Stop(fmt.Errorf("durable: cannot read the task's steps: %w", err))
		}
		switch page.State {
		case "failed", "cancelled", "timed_out", "rolling_back", "rolled_back":
			// The task's end has cancelled its children, and the handler must not act on those failures.
			r.Stop(fmt.Errorf("%w: the task is %s", client.ErrRevoked, page.State))
			return
		}
		r.notePage(page)
		if len(page.Steps) == 0 { // a finished task responds at once
			pause(r.requests, retryPause)
		}
	}
}

// reconsider frees the handler's slot and schedules its suspension while it only waits, and undoes
// both otherwise. Call with the lock held, after a change of busy or waits.
func (r *run) reconsider() {
	if r.mu.changed != nil {
		close(r.mu.changed)
		r.mu.changed = nil
	}
	if r.mu.release != nil && r.mu.root.busyInside == 0 {
		_ = r.interrupt(r.mu.release) // the blocked operations return it
	}
	returned := r.mu.finished || r.mu.failing
	idle := r.mu.root.busyInside == 0 && len(r.mu.waits) > 0 && !returned
	if idle == (r.mu.idle != nil) {
		return
	}
	change := int32(1)
	if idle {
		var timer *time.Timer
		timer = time.AfterFunc(r.patience(), func() {
			r.mu.Lock()
			defer r.mu.Unlock()
			if r.mu.idle != timer || r.mu.suspending != nil || r.Context.Err() != nil {
				return
			}
			if r.unpark() {
				timer.Reset(r.patience())
				return
			}
			if r.attempt.awaitsLock() { // a grant would not wake the task
				timer.Reset(r.patience())
				return
			}
			if !r.mu.keepLease {
				r.suspend()
			}
			if r.mu.suspending == nil && r.attempt.inTest() {
				r.attempt.reportIdle(r.mu.next)
				timer.Reset(suspendInTest)
			}
		})
		r.mu.idle = timer
	} else {
		r.mu.idle.Stop()
		r.mu.idle, change = nil, -1
	}
	r.attempt.countWait(change)
}

// waitUntil reports whether a condition on the operations in progress holds before ctx ends. It calls holds with the
// lock held.
func (r *run) waitUntil(ctx context.Context, holds func() bool) bool {
	r.mu.Lock()
	for !holds() {
		if r.mu.changed == nil {
			r.mu.changed = make(chan struct{})
		}
		changed := r.mu.changed
		r.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
		r.mu.Lock()
	}
	r.mu.Unlock()
	return true
}

// patience returns how long the handler waits before it is suspended. Call with the lock held.
func (r *run) patience() time.Duration {
	for w := range r.mu.waits {
		if w.parked { // its canceller may be waiting for its turn
			return suspendAfter
		}
	}
	if r.attempt.inTest() {
		return suspendInTest
	}
	for name := range r.mu.awaited {
		if s := r.mu.steps[name]; s.Kind != api.StepSleep || s.DueAt == nil || time.Until(*s.DueAt) <= suspendAfter {
			return suspendAfter
		}
	}
	return suspendSoon
}

// suspend ends the lease until enough steps have finished that some wait can be over, unless a wait
// has a deadline. Call with the lock held.
func (r *run) suspend() {
	in := api.SuspendRequest{AgentID: r.AgentID, Epoch: r.Lease.Epoch, Names: slices.Sorted(maps.Keys(r.mu.awaited)), Need: len(r.mu.awaited)}
	for w := range r.mu.waits {
		if w.timed {
			return
		}
		in.Need = min(in.Need, w.need)
	}
	r.mu.suspending = make(chan struct{})
	r.writers.Go(func() {
		if r.saveRequests() != nil { // another goroutine may have made some
			return
		}
		r.sendFindings()
		_, err := persist(r.requests, r, func(ctx context.Context) (api.SettleVerdict, error) { return r.store.Suspend(ctx, r.Lease.TaskID, in) })
		switch e := rejection(err); {
		case err == nil:
			r.Stop(client.ErrSuspended)
		case e == nil || leaseLost(e): // without a response, the task may be suspended too
			r.Stop(fmt.Errorf("%w: %v", client.ErrRevoked, err))
		default:
			r.log.Warn("the task cannot be suspended, so its handler keeps waiting", "layer", "L5", "task", r.Lease.TaskID, "error", err)
			r.mu.Lock()
			defer r.mu.Unlock()
			close(r.mu.suspending)
			r.mu.suspending, r.mu.keepLease = nil, true
		}
	})
}
