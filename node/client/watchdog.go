package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
)

// One timer per worker watches all leases and time limits. A task that ends within a
// quarter of its lease gets no timer, goroutine or renewal.

const maxRenewals = 256 // in flight per worker

// holds reports whether h is neither revoked nor acknowledged. Call with the lock held.
func (w *worker) holds(h *holding) bool { return w.mu.held[h.id] == h }

// watch starts the clocks of a handler that is about to run. Call with the lock held.
func (w *worker) watch(v *invocation, now time.Duration) {
	v.state.Store(callRunning)
	w.sweepBy(now + stopWatchDelay)
	if v.usable > 0 {
		v.watched = true
		w.sweepBy(v.lastRenewal() + v.every)
	}
	if v.timeout > 0 {
		v.limit = now + v.timeout
		w.mu.limited[v] = struct{}{}
		w.sweepBy(v.limit)
	}
}

// sweepBy schedules a sweep no later than at. Call with the lock held.
func (w *worker) sweepBy(at time.Duration) {
	if w.mu.sweepAt != 0 && w.mu.sweepAt <= at {
		return
	}
	w.mu.sweepAt = at
	if wait := at - time.Since(w.origin); w.mu.sweeper == nil {
		w.mu.sweeper = time.AfterFunc(wait, w.sweep)
	} else {
		w.mu.sweeper.Reset(wait)
	}
}

// sweep enforces time limits, watches the handlers' contexts and starts renewing the leases that will soon need it.
// Renewals go on until the settlement is acknowledged, as the session's node may be frozen.
func (w *worker) sweep() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.renewing.Err() != nil {
		return
	}
	w.mu.sweepAt = 0
	now := time.Since(w.origin)
	for v := range w.mu.limited {
		w.enforceTimeLimit(v, now)
	}
	due := map[*invocation][]*holding{}
	for _, h := range w.mu.held {
		v := h.call
		if v == nil {
			continue
		}
		w.watchStop(v)
		switch {
		case !v.watched:
		case now-v.lastRenewal() >= v.every*3/4, v.InDoubt(): // early, so that one sweep serves many tasks
			due[v] = append(due[v], h)
		default:
			w.sweepBy(min(v.lastRenewal()+v.every, now+doubtPoll))
		}
	}
	for v, held := range due {
		v.watched = false
		w.renewers.Go(func() { v.keep(w.renewing, w.origin, w.renewAll(held, v.every, false)) })
	}
}

// enforceTimeLimit cancels a handler at its limit. Call with the lock held.
func (w *worker) enforceTimeLimit(v *invocation, now time.Duration) {
	if now < v.limit {
		w.sweepBy(v.limit)
		return
	}
	v.cancel(ErrAttemptTimeout)
	delete(w.mu.limited, v)
}

// renewAll returns a function that renews the leases of one invocation. It revokes the
// tasks whose lease is refused, and returns ErrRevoked when none is left.
func (w *worker) renewAll(held []*holding, every time.Duration, start bool) renewFunc {
	return func(ctx context.Context) (time.Time, error) {
		w.mu.Lock()
		open := slices.DeleteFunc(slices.Clone(held), func(h *holding) bool { return !w.holds(h) })
		w.mu.Unlock()
		sent, errs := make([]time.Time, len(open)), make([]error, len(open))
		var calls sync.WaitGroup
		for i, h := range open {
			select {
			case w.renewSlots <- struct{}{}:
			case <-ctx.Done():
				errs[i] = ctx.Err()
				continue
			}
			calls.Go(func() {
				defer func() { <-w.renewSlots }()
				r := renewal{task: h.id, claim: api.Claim{AgentID: w.cfg.Manifest.AgentID, Epoch: h.epoch}, start: start, every: every, session: true}
				if sent[i], errs[i] = w.renew(ctx, r); errors.Is(errs[i], ErrRevoked) {
					w.revoke(h.id, h.epoch, errs[i].Error())
					errs[i] = nil
				}
			})
		}
		calls.Wait()
		if err := cmp.Or(errs...); err != nil {
			return time.Time{}, err
		}
		if sent = slices.DeleteFunc(sent, time.Time.IsZero); len(sent) == 0 {
			return time.Time{}, ErrRevoked
		}
		return slices.MinFunc(sent, time.Time.Compare), nil
	}
}

// stopWatchdog ends all renewals and waits for them.
func (w *worker) stopWatchdog() {
	w.mu.Lock()
	w.stopRenewing()
	if w.mu.sweeper != nil {
		w.mu.sweeper.Stop()
	}
	w.mu.Unlock()
	w.renewers.Wait()
}
