package client

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/internal/hostclock"
)

// scriptedRenewer is a node that counts its starts and renewals.
type scriptedRenewer struct {
	requests     atomic.Int32
	lost, silent atomic.Bool
	afterStart   func() // runs before the response to an acknowledged start arrives
}

func (s *scriptedRenewer) Start(ctx context.Context, id string, claim api.Claim) (api.Renewal, error) {
	renewal, err := s.Renew(ctx, id, claim)
	if err == nil && s.afterStart != nil {
		s.afterStart()
	}
	return renewal, err
}

func (s *scriptedRenewer) Renew(ctx context.Context, _ string, _ api.Claim) (api.Renewal, error) {
	s.requests.Add(1)
	switch {
	case s.silent.Load():
		<-ctx.Done()
		return api.Renewal{}, ctx.Err()
	case s.lost.Load():
		return api.Renewal{}, api.Errorf(http.StatusConflict, 5, "stale_lease", api.RetryNo, "the lease has expired")
	}
	return api.Renewal{}, nil
}

// performAll gives the leases to a worker with one slot, and waits for its handlers.
func performAll(t *testing.T, node Renewer, handler func(context.Context, *Task), leases ...api.Lease) {
	w := idle(t, WorkConfig{Renewer: node, Perform: func(ctx context.Context, task *Task) api.Settlement {
		handler(ctx, task)
		return api.Settlement{Verdict: api.VerdictComplete}
	}})
	defer w.stopWatchdog()
	w.take(leases)
	w.calls.Wait()
}

func minuteLease(id string) api.Lease { return api.Lease{TaskID: id, Epoch: 1, LeaseSeconds: 60} }

func TestCheckAfterHostSuspend(t *testing.T) {
	checks := map[string]func(context.Context, *Task) bool{
		"Err":     func(ctx context.Context, _ *Task) bool { return ctx.Err() == nil },
		"Revoked": func(_ context.Context, task *Task) bool { return !task.Revoked() },
		"StopDeadline": func(ctx context.Context, _ *Task) bool {
			deadline, _ := StopDeadline(ctx)
			return time.Until(deadline) > 0
		},
	}
	for _, c := range []struct {
		name           string
		suspend, step  time.Duration
		timeoutSeconds float64
		lost, passes   bool
		renewals       int32
	}{
		{name: "no jump", passes: true},
		{name: "lease ended during a suspend", suspend: time.Hour, lost: true, renewals: 1},
		{name: "attempt timed out during a suspend", suspend: 20 * time.Second, timeoutSeconds: 10, lost: true, renewals: 1},
		{name: "only the system clock shows the suspend", step: time.Hour, lost: true, renewals: 1},
		{name: "suspend and step back", suspend: time.Hour, step: -2 * time.Hour, lost: true, renewals: 1},
		{name: "node suspended too", suspend: time.Hour, passes: true, renewals: 1},
		{name: "suspend within the lease", suspend: 30 * time.Second, passes: true},
		{name: "step forward", step: 56 * 365 * 24 * time.Hour, passes: true, renewals: 1},
		{name: "step back", step: -56 * 365 * 24 * time.Hour, passes: true},
	} {
		for name, check := range checks {
			synctest.Test(t, func(t *testing.T) {
				node, l := new(scriptedRenewer), minuteLease("t")
				l.AttemptTimeoutSeconds = c.timeoutSeconds
				var first, second bool
				performAll(t, node, func(ctx context.Context, task *Task) {
					hostclock.Emulate(c.suspend, c.step)
					node.lost.Store(c.lost)
					first = check(ctx, task)
					second = check(ctx, task)
				}, l)
				if renewals := node.requests.Load(); first != c.passes || second != c.passes || renewals != c.renewals {
					t.Errorf("%s, %s: passed %v and %v with %d renewals, want %v with %d", c.name, name, first, second, renewals, c.passes, c.renewals)
				}
			})
		}
	}
}

func TestCheckAfterHostSuspendWaitsOnlyForTheRestOfTheLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := new(scriptedRenewer)
		node.silent.Store(true)
		began := time.Now()
		var cause error
		performAll(t, node, func(ctx context.Context, _ *Task) {
			hostclock.Emulate(time.Hour, 0)
			if ctx.Err() != nil {
				cause = context.Cause(ctx)
			}
		}, minuteLease("t"))
		if waited := time.Since(began); !errors.Is(cause, ErrRevoked) || waited != 54*time.Second {
			t.Errorf("got %v after %v, want ErrRevoked after 54s", cause, waited)
		}
	})
}

// The watchdog watches a young lease, and keep an older one.
func TestHandlerThatDoesNotCheckIsStoppedAfterHostSuspend(t *testing.T) {
	for _, age := range []time.Duration{2 * time.Second, 22 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			node := new(scriptedRenewer)
			var woke time.Time
			performAll(t, node, func(ctx context.Context, _ *Task) {
				time.Sleep(age) // in virtual time
				hostclock.Emulate(time.Hour, 0)
				node.lost.Store(true)
				woke = time.Now()
				<-ctx.Done()
			}, minuteLease("t"))
			if waited := time.Since(woke); waited > time.Second {
				t.Errorf("lease of age %v: stopped %v after the suspend, want at most 1s", age, waited)
			}
		})
	}
}

func TestTaskQueuedDuringHostSuspendDoesNotStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := new(scriptedRenewer)
		performAll(t, node, func(_ context.Context, task *Task) {
			if task.TaskID == "queued" {
				t.Error("the handler started on a lease that had ended")
			}
			hostclock.Emulate(time.Hour, 0)
			node.lost.Store(true)
		}, minuteLease("running"), minuteLease("queued"))
	})
}

func TestEffectDoesNotStartOnResponseFromBeforeHostSuspend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, effect := new(scriptedRenewer), minuteLease("t")
		effect.Guarantee = "exactly_once"
		node.afterStart = func() {
			hostclock.Emulate(time.Hour, 0)
			node.lost.Store(true)
		}
		performAll(t, node, func(context.Context, *Task) { t.Error("the effect started on a lease that had ended") }, effect)
	})
}
