package client

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
)

// invocation is one call of the handler, for one task or for a batch. A batch runs under
// the shortest lease and the shortest time limit of its tasks.
type invocation struct {
	leaseClock
	w       *worker
	tasks   []Task
	first   *holding      // of the first task, which the handler may modify
	one     [1]Task       // backs tasks outside a batch, to save an allocation
	timeout time.Duration // the attempt time limit; 0: none
	unsure  bool          // the leases must be confirmed before the handler starts
	state   atomic.Int32  // such as callRunning

	// Guarded by the worker's lock.
	watched     bool // the handler has started, and no goroutine renews its leases yet
	stopWatched bool // see watchStop
	unrevoked   int  // tasks that the agent has not lost
}

// startWork occupies a slot with a new goroutine. Call with the lock held.
func (w *worker) startWork() {
	w.mu.busy++
	w.calls.Add(1)
	go w.work()
}

// freeSlot undoes startWork. Call with the lock held.
func (w *worker) freeSlot() {
	w.mu.busy--
	w.calls.Done()
}

// work calls the handler until the queue is empty or a call is abandoned.
func (w *worker) work() {
	for v := w.next(); v != nil; v = w.next() {
		if v.unsure && !w.confirm(v) {
			continue
		}
		if !w.invoke(v) {
			return
		}
	}
}

// next takes the next invocation from the queue. If there is none, it frees the slot.
func (w *worker) next() *invocation {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.mu.queue) == 0 || w.running.Err() != nil {
		w.releaseOwed() // the slot's task may have been recalled, in which case no handler returns
		w.freeSlot()
		return nil
	}
	v, now := &invocation{w: w}, time.Since(w.origin)
	if w.cfg.Batch != nil {
		v.tasks, w.mu.queue = w.mu.queue, nil
	} else {
		v.one[0], v.tasks, w.mu.queue = w.mu.queue[0], v.one[:], w.mu.queue[1:]
		if w.mu.young = append(w.mu.young, v.one[0].held); len(w.mu.young) == 1 {
			w.starts.Reset(startedAfter)
		}
	}
	lease, received, once := v.tasks[0].LeaseSeconds, v.tasks[0].held.received, false // the queue is in order of arrival
	v.first = v.tasks[0].held
	v.unrevoked = len(v.tasks)
	mayBeLate := false
	for i := range v.tasks {
		t := &v.tasks[i]
		t.held.call = v
		mayBeLate = mayBeLate || w.mayHaveExpired(t.Deadline, now-t.held.received)
		lease, once = min(lease, t.LeaseSeconds), once || t.held.once
		if limit := seconds(t.AttemptTimeoutSeconds); limit > 0 && (v.timeout == 0 || limit < v.timeout) {
			v.timeout = limit
		}
	}
	if w.renew == nil {
		lease = 0
	}
	v.init(w.running, w.origin, seconds(lease), w.cfg.Grace)
	if w.polls.Load() {
		v.every = min(v.every, polledRenewal)
	}
	v.renewed.Store(int64(received))
	v.skipped.Store(int64(v.first.skipped))
	v.renewer = v
	age := now - received + v.skippedSinceRenewal()
	v.unsure = v.usable > 0 && (once || mayBeLate || age > v.every)
	if !v.unsure {
		w.watch(v, now)
	}
	return v
}

// The cluster's clock decides whether a deadline has passed, and this host's may be wrong. These bounds only select the
// tasks for which the worker asks.
const (
	deadlineSkew     = 5 * time.Second // before the deadline, by the local clock
	deadlineQueueing = time.Second     // in the queue, during which a revocation may have been lost
)

// mayHaveExpired reports whether the cluster must confirm that a task can still start.
func (w *worker) mayHaveExpired(deadline *time.Time, queued time.Duration) bool {
	if deadline == nil {
		return false
	}
	// No lease is granted after its deadline, so one that precedes the worker's start shows a wrong local clock.
	clockIsPlausible := deadline.After(w.origin.Add(-deadlineSkew))
	return queued >= deadlineQueueing || clockIsPlausible && time.Until(*deadline) < deadlineSkew
}

// confirm has the cluster acknowledge v's leases, and reports whether the handler may start.
// Tasks whose lease is refused leave the batch.
func (w *worker) confirm(v *invocation) bool {
	held := make([]*holding, len(v.tasks))
	for i := range v.tasks {
		held[i] = v.tasks[i].held
	}
	err := v.confirm(w.renewAll(held, v.every, true))
	w.mu.Lock()
	v.tasks = slices.DeleteFunc(v.tasks, func(t Task) bool { return !w.holds(t.held) })
	if err == nil && len(v.tasks) > 0 {
		w.watch(v, time.Since(w.origin))
		w.mu.Unlock()
		return true
	}
	w.mu.Unlock()
	v.cancel(nil)
	w.cfg.Logger.Warn("lease not confirmed; the handler was not started", "layer", "L5", "task", held[0].id, "error", err)
	w.settle(v.settleAll(notStarted(err)))
	return false
}

// renewLease implements leaseRenewer. It does not read v.tasks, which the handler may modify.
func (v *invocation) renewLease(ctx context.Context) (time.Time, error) {
	var held []*holding
	v.w.mu.Lock()
	for _, h := range v.w.mu.held {
		if h.call == v {
			held = append(held, h)
		}
	}
	v.w.mu.Unlock()
	return v.w.renewAll(held, v.every, false)(ctx)
}

// settleAll returns a copy of s for each of v's tasks.
func (v *invocation) settleAll(s api.Settlement) []api.Settlement {
	list := make([]api.Settlement, len(v.tasks))
	for i := range list {
		s.TaskID, s.Epoch = v.tasks[i].TaskID, v.tasks[i].Epoch
		list[i] = s
	}
	return list
}

// invoke calls the handler and reports whether this goroutine still has its slot. A handler
// that panics or ends its goroutine ends only its attempt.
func (w *worker) invoke(v *invocation) (hasSlot bool) {
	returned := false
	defer func() {
		if returned {
			return
		}
		panicked := recover()
		if hasSlot = w.finish(v, v.settleAll(w.broken(&v.tasks[0], panicked))); hasSlot && panicked == nil {
			go w.work() // after runtime.Goexit another goroutine inherits the slot
		}
	}()
	var ctx context.Context = &v.leaseClock
	if w.cfg.Batch != nil {
		list := w.cfg.Batch(ctx, v.tasks)
		returned = true
		return w.finish(v, list)
	}
	t := &v.tasks[0]
	v.owner = t
	s := w.cfg.Perform(ctx, t)
	s.TaskID, s.Epoch, returned = t.TaskID, t.Epoch, true
	return w.finish(v, []api.Settlement{s})
}

// finish settles the tasks of a handler that has ended, and reports whether it still has its slot.
func (w *worker) finish(v *invocation, list []api.Settlement) (hasSlot bool) {
	cause := v.cause()
	if cause != nil {
		for i := range list {
			interrupt(&list[i], cause)
		}
	}
	if v.owner != nil && !v.finishExtension(&list[0]) {
		list = w.afterSuspension(v)
	}
	v.confirmOutages(list)
	if w.cfg.Store != nil {
		w.save(v, list)
	}
	hasSlot = w.endCall(v)
	if cause != nil {
		w.reportLate(v, list)
	}
	v.cancel(nil)
	unsent := w.settle(list)
	if w.cfg.Batch != nil && len(list)-len(unsent) < len(v.tasks) { // settle ignores the tasks that have ended
		s := api.Settlement{Verdict: api.VerdictUnknown, Error: "the batch returned no settlement for the task"}
		interrupt(&s, cause)
		w.settle(v.settleAll(s))
	}
	if w.cfg.Store != nil {
		w.releaseSaved(unsent, nil)
	}
	return hasSlot
}

// afterSuspension drops a task whose suspension the cluster has acknowledged. Without that acknowledgement it returns
// a release, because the session's node would renew a lease that is still valid forever.
func (w *worker) afterSuspension(v *invocation) []api.Settlement {
	if !errors.Is(v.cause(), ErrSuspended) {
		return v.settleAll(failure(Release(errors.New("the suspension was not acknowledged"), 0)))
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if h := v.tasks[0].held; w.holds(h) {
		w.drop(h)
	}
	return nil
}

// reportLate sends the outcome of revoked exactly_once tasks. The cluster may be waiting to
// learn whether the effect happened, or that the handler can no longer cause it.
func (w *worker) reportLate(v *invocation, list []api.Settlement) {
	w.mu.Lock()
	defer w.mu.Unlock()
	revoked := map[api.Held]bool{}
	for i := range v.tasks {
		if h := v.tasks[i].held; h != nil && h.once && !h.offered && !w.holds(h) {
			revoked[api.Held{TaskID: h.id, Epoch: h.epoch}] = true
		}
	}
	for _, s := range list {
		if revoked[api.Held{TaskID: s.TaskID, Epoch: s.Epoch}] && len(s.Result) <= maxResultBytes {
			s.Error = tail(s.Error)
			w.mu.settle = append(w.mu.settle, s)
		}
	}
}
