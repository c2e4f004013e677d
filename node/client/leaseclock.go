package client

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/client/internal/hostclock"
	"github.com/quorate/quorate/node/client/internal/stopping"
)

// Causes that end a handler's context; see [context.Cause].
var (
	ErrRevoked        = errors.New("client: the task has finished or was reassigned") // the handler's result is discarded
	ErrStopped        = errors.New("client: the agent was stopped")
	ErrAttemptTimeout = errors.New("client: attempt_timeout: the attempt exceeded its time limit")

	errLeaseExpiring error = stopping.Unrenewed{Err: ErrRevoked}
)

// Fractions of a lease, as divisors.
const (
	renewDivisor  = 3  // a renewal is due after a third
	marginDivisor = 10 // the last tenth is left unused, for clock drift and scheduling delay
	graceDivisor  = 5  // at most a fifth is set aside for stopping the handler
)

const (
	minRenewal   = 20 * time.Millisecond  // keeps a tiny lease from being renewed in a loop
	timeoutGrace = 250 * time.Millisecond // for stopping after the attempt time limit
	doubtPoll    = time.Second            // between looks for a suspend, because no timer fires when the host wakes
)

// leaseClock is a handler's context. It ends by the local monotonic clock before the
// lease can expire. It has no timer of its own: its owner runs keep once the attempt has
// lasted long enough to need a renewal. Points in time are offsets from origin.
//
// The monotonic clock stops while the host is suspended. A lease is in doubt if it has run out when the skipped time
// counts; see package hostclock. It is then renewed at once, and a check waits for the response. Only a rejection or
// the monotonic clock ends it.
type leaseClock struct {
	context.Context
	cancel context.CancelCauseFunc
	origin time.Time
	usable time.Duration // how long the handler may run after a renewal was sent; 0: no limit
	every  time.Duration // between renewals
	grace  time.Duration // from the end of usable to StopDeadline
	limit  time.Duration // when the attempt times out; 0: never. Set before the handler starts

	renewed  atomic.Int64 // when the last acknowledged renewal was sent
	skipped  atomic.Int64 // hostclock.Skipped before that renewal; stored after renewed
	observed atomic.Bool  // the handler has used Done or Err

	renewer leaseRenewer // for a check that finds the lease in doubt. Set before the handler starts

	owner     leaseOwner // nil for a batch. Set before the handler starts
	extension atomic.Pointer[Extension]
}

func (k *leaseClock) init(parent context.Context, origin time.Time, lease, grace time.Duration) {
	k.Context, k.cancel = context.WithCancelCause(parent)
	k.origin, k.every, k.grace = origin, max(lease/renewDivisor, minRenewal), min(max(grace, 0), lease/graceDivisor)
	k.usable = lease - lease/marginDivisor - k.grace
}

func (k *leaseClock) lastRenewal() time.Duration { return time.Duration(k.renewed.Load()) }

// Done implements context.Context.
func (k *leaseClock) Done() <-chan struct{} {
	k.observed.Store(true)
	return k.Context.Done()
}

// Err implements context.Context. It reads the clock, so it is correct even when the
// process has just been resumed and no timer has fired yet. It blocks while the lease is in doubt.
func (k *leaseClock) Err() error {
	k.observed.Store(true)
	k.check()
	k.confirmAfterSuspend()
	return k.Context.Err()
}

type leaseClockKey struct{}

// Value implements context.Context.
func (k *leaseClock) Value(key any) any {
	if key == (leaseClockKey{}) || key == (hostclock.LeaseKey{}) {
		return k
	}
	return k.Context.Value(key)
}

// check cancels the context if the lease or the attempt time limit has run out.
func (k *leaseClock) check() {
	switch now := time.Since(k.origin); {
	case k.limit > 0 && now >= k.limit:
		k.cancel(ErrAttemptTimeout)
	case k.usable > 0 && now >= k.lastRenewal()+k.usable:
		k.cancel(errLeaseExpiring)
	}
}

// skippedSinceRenewal returns for how long the host may have been suspended since the last acknowledged renewal.
func (k *leaseClock) skippedSinceRenewal() time.Duration {
	return hostclock.Skipped() - time.Duration(k.skipped.Load())
}

// InDoubt reports whether the lease or the attempt time limit has run out if the skipped time counts.
func (k *leaseClock) InDoubt() bool {
	skipped := k.skippedSinceRenewal()
	if skipped <= 0 || k.usable == 0 {
		return false
	}
	end := k.lastRenewal() + k.usable
	if k.limit > 0 {
		end = min(end, k.limit)
	}
	return time.Since(k.origin)+skipped >= end
}

// confirmAfterSuspend renews a lease that is in doubt, until it no longer is or the context has ended.
func (k *leaseClock) confirmAfterSuspend() {
	for k.InDoubt() && k.Context.Err() == nil {
		k.extend(k.Context, k.renewer.renewLease)
	}
}

func (k *leaseClock) cause() error { return context.Cause(k.Context) }

// observedStop returns why a handler's context ended, if the handler could have noticed.
// Such a handler may have returned early, so its return does not show that the work is done.
func observedStop(ctx context.Context) error {
	if k, ok := ctx.(*leaseClock); ok && k.observed.Load() {
		return k.cause()
	}
	return nil
}

// StopDeadline returns the time by which the handler that was given ctx must have stopped
// acting, because another agent may get its task afterwards. Each renewal moves it.
// The context ends earlier by [WorkConfig.Grace]. After a suspend of the host, StopDeadline
// may wait for a renewal, like ctx.Err; see [Handler].
func StopDeadline(ctx context.Context) (deadline time.Time, ok bool) {
	k, ok := ctx.Value(leaseClockKey{}).(*leaseClock)
	if !ok || k.usable == 0 {
		return time.Time{}, false
	}
	k.confirmAfterSuspend()
	end := k.lastRenewal() + k.usable + k.grace
	if k.limit > 0 {
		end = min(end, k.limit+timeoutGrace)
	}
	if k.InDoubt() {
		end -= k.skippedSinceRenewal()
	}
	return k.origin.Add(end), true
}

// renewFunc retries a renewal until it is acknowledged, it is refused (ErrRevoked) or
// ctx ends. It returns when the acknowledged request was sent.
type renewFunc func(ctx context.Context) (sent time.Time, err error)

// leaseRenewer is a renewFunc or an invocation, which saves each task a closure.
type leaseRenewer interface {
	renewLease(ctx context.Context) (sent time.Time, err error)
}

func (f renewFunc) renewLease(ctx context.Context) (time.Time, error) { return f(ctx) }

// noteRenewal restarts the lease clock at the time when an acknowledged request was sent.
func (k *leaseClock) noteRenewal(sent time.Time, skippedBefore time.Duration) {
	raise(&k.renewed, int64(sent.Sub(k.origin)))
	raise(&k.skipped, int64(skippedBefore))
}

// raise stores n unless v is greater. The renewals of keep and of a check can overtake each other.
func raise(v *atomic.Int64, n int64) {
	for old := v.Load(); old < n && !v.CompareAndSwap(old, n); {
		old = v.Load()
	}
}

// confirm renews the lease before the handler starts. After an error the handler must not run.
func (k *leaseClock) confirm(renew renewFunc) error {
	ctx, cancel := context.WithTimeout(k.Context, max(k.usable, requestTimeout))
	defer cancel()
	for {
		skipped := hostclock.Skipped()
		sent, err := renew(ctx)
		if err != nil {
			return err
		}
		age := time.Since(sent) + hostclock.Skipped() - skipped
		if k.usable == 0 || age < k.usable { // otherwise the response came too late to count
			k.noteRenewal(sent, skipped)
			return k.cause()
		}
	}
}

// keep renews the lease until ctx is done. If the lease is lost, it cancels the handler's context.
// Leases with the same origin and duration are renewed at the same times.
func (k *leaseClock) keep(ctx context.Context, origin time.Time, renew renewFunc) {
	for {
		wait := time.Until(nextRenewal(origin, k.origin.Add(k.lastRenewal()), k.every))
		if k.InDoubt() {
			wait = 0
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(min(wait, doubtPoll)):
		}
		if wait <= doubtPoll && !k.extend(ctx, renew) {
			return
		}
	}
}

// extend renews the lease once, and reports whether that succeeded. If the lease is lost, it cancels the handler's context.
func (k *leaseClock) extend(ctx context.Context, renew renewFunc) bool {
	bounded, cancel := context.WithDeadline(ctx, k.origin.Add(k.lastRenewal()+k.usable))
	defer cancel()
	skipped := hostclock.Skipped()
	sent, err := renew(bounded)
	switch {
	case err == nil:
		k.noteRenewal(sent, skipped)
	case ctx.Err() != nil:
	case errors.Is(err, ErrRevoked):
		k.cancel(err)
	default:
		k.cancel(errLeaseExpiring)
	}
	return err == nil
}
