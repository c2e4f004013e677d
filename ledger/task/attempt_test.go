package task

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

var refundHook = Hook{Action: "refund", Target: "card"}

// failEffect starts an effect, and reports a failure of its first attempt.
func (w outageWorld) failEffect(m Terms, report EndAttempt) shard.TaskID {
	c := w.newTask(1, DefaultRetryPolicy())
	c.Spec.Guarantee, c.Spec.Key, c.Spec.Session = shard.ExactlyOnce, "k", "s"
	w.do(c.ID, &Declare{ID: c.ID, Spec: c.Spec, Terms: m})
	w.do(c.ID, &Lease{ID: c.ID, Agent: "w"})
	report.ID, report.Agent, report.Epoch = c.ID, "w", w.get(c.ID).Epoch
	report.Observed = ObservedFailure
	if o := w.apply(1, &report); o.Code != shard.OK {
		w.t.Fatalf("the report was rejected: %+v", o)
	}
	return c.ID
}

func TestFailureOfAnEffectIsNoEvidence(t *testing.T) {
	plain := EndAttempt{Fail: Fail{Error: "exit status 28", Retryable: true}}
	automatic := Terms{Rollback: refundHook, OnUnknown: true}
	for name, c := range map[string]struct {
		terms  Terms
		report EndAttempt
		want   shard.State
	}{
		"failure":            {automatic, plain, shard.StateRollingBack},
		"permanent failure":  {automatic, EndAttempt{}, shard.StateRollingBack},
		"outage":             {automatic, EndAttempt{Fail: plain.Fail, Outage: true}, shard.StateRollingBack},
		"budget":             {automatic, EndAttempt{Fail: plain.Fail, Throttled: true, DelayMillis: 1000}, shard.StateRollingBack},
		"longest error":      {automatic, EndAttempt{Fail: Fail{Error: strings.Repeat("x", wire.MaxErrorBytes)}}, shard.StateRollingBack},
		"on_unknown is off":  {Terms{Rollback: refundHook}, plain, shard.StateUnknown},
		"only on_failure":    {Terms{Rollback: refundHook, OnFailure: true}, plain, shard.StateRollingBack},
		"not done":           {automatic, EndAttempt{Fail: plain.Fail, NotDone: true}, shard.StateSubmitted},
		"not done, no retry": {automatic, EndAttempt{NotDone: true}, shard.StateFailed},
	} {
		w := newOutageWorld(t, 1)
		x := w.get(w.failEffect(c.terms, c.report))
		if x.State != c.want {
			t.Errorf("%s: the effect is %s, want %s", name, x.State, c.want)
		}
		advises := strings.Contains(x.Error, "not_done") && strings.Contains(x.Error, "--not-done-exit")
		if advises == c.report.NotDone || len(x.Error) > wire.MaxErrorBytes {
			t.Errorf("%s: the error is %.200q, want advice only without not_done", name, x.Error)
		}
	}
}

func TestFailureOfAnEffectStillRollsBackItsSession(t *testing.T) {
	for _, onUnknown := range []bool{true, false} {
		w := newOutageWorld(t, 1)
		id := w.failEffect(Terms{Rollback: refundHook, OnUnknown: onUnknown, OnFailureAll: true}, EndAttempt{})
		letters := w.mail
		if w.get(id).State != shard.StateRollingBack || len(letters) != 1 || !letters[0].IsSagaAsk() {
			t.Errorf("on_unknown %v: the effect is %s and sent %v, want a rollback and one SagaAsk", onUnknown, w.get(id).State, letters)
		}
	}
}

func TestReportedDelayAllowsForAClockStep(t *testing.T) {
	for _, c := range []struct {
		format      uint8
		delay, want int64 // want is how long after the report a "no" starts to count
	}{
		{shard.Format8, 5000, 5000},
		{shard.Format9, 5000, 5000 + unrecordedJumpMillis},
		{shard.Format9, 0, 0},
	} {
		p := newReplica(t)
		const now = 1_000_000
		id := shard.NewTaskID(1, now, 1)
		index := uint64(0)
		apply := func(command shard.Command) Task {
			index++
			if o, _ := p.s.Apply(shard.At{Index: index, Term: 1, TimeMillis: now}, command.Append(nil), nil); o.Code != shard.OK {
				t.Fatalf("%T: %+v", command, o)
			}
			x, _, _ := p.s.Task(id)
			return x
		}
		apply(&shard.AuditFormat{Version: shard.AuditFormatNow})
		apply(&shard.Format{Version: c.format})
		spec := testSpec()
		spec.Guarantee = shard.ExactlyOnce
		spec.Key = "k"
		apply(&Declare{ID: id, Spec: spec, Terms: Terms{Verify: Hook{Action: "check", Target: "card"}}})
		held := apply(&Lease{ID: id, Agent: "w"})
		x := apply(&EndAttempt{Fail: Fail{ID: id, Agent: "w", Epoch: held.Epoch, Retryable: true}, Observed: ObservedUnknown, DelayMillis: c.delay})
		if got := max(x.Txn.Inquiry.ActiveMillis-now, 0); got != c.want {
			t.Errorf(`format %d, delay %d: a "no" counts after %d ms, want %d`, c.format, c.delay, got, c.want)
		}
	}
}
