package durable

import (
	"context"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// fullFleet is a store whose quota admits nothing.
type fullFleet struct{ stepStore }

func (fullFleet) SaveSteps(context.Context, string, api.StepsRequest) (api.StepPage, error) {
	return api.StepPage{}, api.Errorf(http.StatusTooManyRequests, 5, "quota_exceeded", api.RetryLater, "full")
}

// operationAfter returns an operation of a run that is not strict and has the given steps.
func operationAfter(t *testing.T, protocol int, kept ...api.Step) *scope {
	ctx, stop := context.WithCancelCause(t.Context())
	lease := api.Lease{StepProtocol: protocol, KeptSteps: &api.StepPage{Steps: kept}}
	a := newAttempt(&App{reporter: newReporter(slog.New(slog.DiscardHandler))}, "a", lease, func() {})
	r := newRun(client.Holder{Lease: &lease, Context: ctx, Stop: stop}, a)
	if err := r.readKept(); err != nil {
		t.Fatal(err)
	}
	s := &scope{run: r, parent: &r.mu.root}
	s.start()
	return s
}

func TestMismatchIsReportedUntilASwapIsProven(t *testing.T) {
	s := operationAfter(t, 2, api.Step{Name: "bill", Fingerprint: fingerprint("ann")})
	name, err := s.claim(operation{"bill", api.StepValue, fingerprint("bob")})
	if reported := s.run.requestFor(nil).Mismatched; err != nil || name != "bill" || !slices.Equal(reported, []string{name}) {
		t.Fatalf("got %q and %v, and reported %v", name, err, reported)
	}
	s.freeNames(true)
	if _, err := s.claim(operation{"bill", api.StepValue, fingerprint("ann")}); err == nil || !strings.Contains(err.Error(), "step_differs") {
		t.Fatalf("got %v", err)
	}
}

func TestNewFieldsNeedProtocol2(t *testing.T) {
	for _, protocol := range []int{0, 2} {
		s := operationAfter(t, protocol, api.Step{Name: "old", Kind: api.StepChild})
		s.enclosing = slices.Repeat([]string{fingerprint(1)}, 20)
		q := api.StepRequest{Fingerprint: fingerprint(2)}
		s.identify(&q)
		in := s.run.requestFor([]*save{{request: api.StepRequest{Task: &api.TaskSpec{}}}})
		var settled api.Settlement
		_ = s.run.cannotRead("old", nil)
		s.run.Finish(&settled)
		input := s.run.attempt.failure(unfit(errInvalidInput), nil)
		sent := []bool{q.Fingerprint != "", q.Scope != "", in.Unreached != nil, settled.Unreadable, input.Unreadable}
		if slices.Contains(sent, protocol == 0) || len(q.Scope) > maxScopeBytes {
			t.Errorf("protocol %d: %v with the scope %q", protocol, sent, q.Scope)
		}
	}
}

func TestQuotaFreesTheSlotAndReleasesTheTask(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := operationAfter(t, 2)
		s.run.store = fullFleet{}
		posted := make(chan error)
		go func() { posted <- s.post(nil, api.StepRequest{Task: &api.TaskSpec{}}) }()
		synctest.Wait()
		waits := s.run.attempt.waits.Load()
		err := <-posted
		settled := api.Settlement{Verdict: api.VerdictComplete}
		s.run.Finish(&settled)
		if err == nil || waits != 1 || settled.Verdict != api.VerdictRelease || settled.RetryAfterSeconds != quotaWait.Seconds() {
			t.Fatalf("got %v, %d waits and %+v", err, waits, settled)
		}
	})
}

func TestDrainWaitsForRunningSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		running, began := operationAfter(t, 2), time.Now()
		running.run.Draining = func() bool { return true }
		next := &scope{run: running.run, parent: running.parent}
		next.start()
		time.AfterFunc(time.Second, running.end)
		if err := next.admit(); err == nil || time.Since(began) != time.Second {
			t.Fatalf("got %v after %v", err, time.Since(began))
		}
	})
}

func TestFingerprintIgnoresTheLeaseOfATaskKey(t *testing.T) {
	for _, x := range []struct {
		plain, key string
		same       bool
	}{
		{"qrt_a", "qrt_a~task~1~r", true},
		{"Bearer qrt_a", "Bearer qrt_a~task~2", true},
		{"quorate-no-token", "quorate-no-token~task~1~r", true},
		{"qrt_a", "qrt_b~task~1~r", false},
		{"file", "file~draft~1", false},
	} {
		if same := fingerprint(x.plain) == fingerprint(x.key); same != x.same {
			t.Errorf("%q and %q have the same fingerprint: got %t, want %t", x.plain, x.key, same, x.same)
		}
	}
}
