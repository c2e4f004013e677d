package task

import (
	"testing"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

func (w outageWorld) crash(id shard.TaskID, reason Reason) {
	w.t.Helper()
	by := w.claim(id)
	w.do(id, &Expire{ID: id, Agent: by.Agent, Epoch: by.Epoch, Reason: reason})
}

func (w outageWorld) expectIsolation(id shard.TaskID, when string, want Isolation) {
	w.t.Helper()
	x := w.get(id)
	if got := x.Steps.Isolation(); got != want {
		w.t.Errorf("%s: isolation %d, want %d", when, got, want)
	}
	stored := x.Steps.Recovery.append(nil)
	r := wire.NewReader(stored)
	if got := readRecovery(&r); r.End() != nil || *got != x.Steps.Recovery {
		w.t.Errorf("%s: %+v is read back as %+v", when, x.Steps.Recovery, *got)
	}
}

func TestCrashesIsolateATask(t *testing.T) {
	for retries, levels := range map[uint32][]Isolation{
		1: {IsolationNone},
		2: {IsolationNone, IsolationAlone},
		3: {IsolationNone, IsolationApart, IsolationAlone},
		4: {IsolationNone, IsolationApart, IsolationAlone, IsolationAlone},
	} {
		w := newOutageWorld(t, 1)
		policy := DefaultRetryPolicy()
		policy.MaxRetries = retries
		id := w.submit(policy)
		for _, level := range levels {
			w.crash(id, ReasonLeaseExpired)
			w.expectIsolation(id, "after a crash", level)
		}
		w.crash(id, ReasonAgentLost)
		want := "agent_lost"
		if retries > 1 {
			want += culpritNote
		}
		if x := w.get(id); x.State != shard.StateFailed || x.Error != want {
			t.Errorf("%d retries: %s with error %q, want failed with %q", retries, x.State, x.Error, want)
		}
		w.do(id, &Retry{ID: id})
		w.expectIsolation(id, "after a manual retry", IsolationNone)
	}
}

func TestWhichAttemptsEndASeriesOfCrashes(t *testing.T) {
	w := newOutageWorld(t, 1)
	report := func(observed Observed, delayMillis int64) func(shard.TaskID) {
		return func(id shard.TaskID) {
			by := w.claim(id)
			w.do(id, &EndAttempt{Fail: Fail{ID: id, Agent: by.Agent, Epoch: by.Epoch, Retryable: true}, Observed: observed, DelayMillis: delayMillis})
		}
	}
	for name, c := range map[string]struct {
		attempt func(shard.TaskID)
		want    Isolation
	}{
		"failure":              {report(ObservedFailure, 0), IsolationNone},
		"release with a delay": {report(ObservedRelease, 1000), IsolationNone},
		"worker's shutdown":    {report(ObservedRelease, 0), IsolationApart},
		"new step":             {func(id shard.TaskID) { w.save(id, NewStep{Name: "a", Kind: StepValue, Value: []byte("1")}) }, IsolationNone},
	} {
		id := w.submit(DefaultRetryPolicy())
		w.crash(id, ReasonAgentLost)
		w.crash(id, ReasonAgentLost)
		c.attempt(id)
		w.expectIsolation(id, name, c.want)
	}
}
