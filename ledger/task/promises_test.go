package task

import (
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

const (
	effectLeaseMillis = 60_000
	promisedMillis    = effectLeaseMillis + unrecordedJumpMillis
	hourMillis        = 3_600_000
)

// effectShard holds one declared effect, which is granted at time 1,000 in term 1. It restarts after every command.
type effectShard struct {
	*pagedTwin
	t       *testing.T
	at      shard.At
	declare *Declare
}

func newEffectShard(t *testing.T, format uint8) *effectShard {
	spec := testSpec()
	spec.Guarantee, spec.Key = shard.ExactlyOnce, "payment"
	spec.Action, spec.Target = "handoff", "external" // the only declared task that can be handed off
	terms := Terms{Self: true, Verify: Hook{Action: "check", Target: "bank", MaxRetries: 3}, Rollback: Hook{Action: "refund", Target: "bank"}}
	s := &effectShard{pagedTwin: newPagedTwin(t, 1, ledgertest.NewMemCold(), nil), t: t, at: shard.At{Term: 1, TimeMillis: 1000},
		declare: &Declare{ID: shard.NewTaskID(1, 1, 1), RequestHash: DeclareHash(&spec, &terms), Spec: spec, Terms: terms, Agent: "payer"}}
	s.apply(&shard.Format{Version: format})
	s.apply(s.declare)
	return s
}

func (s *effectShard) apply(c shard.Command) shard.Outcome {
	s.t.Helper()
	s.at.Index++
	o, _ := s.Apply(s.at, c.Append(nil), nil)
	if o.Code != shard.OK {
		s.t.Fatalf("%T: %+v", c, o)
	}
	s.pagedTwin = newPagedTwin(s.t, 1, s.rows, s.checkpoint())
	return o
}

// tick applies an entry that has no other effect.
func (s *effectShard) tick(term uint64, afterMillis int64) {
	s.t.Helper()
	s.at.Term = term
	s.at.TimeMillis += afterMillis
	s.apply(new(ClockStepSince))
}

func (s *effectShard) task(id shard.TaskID) Task {
	s.t.Helper()
	x, ok, err := s.Task(id)
	if !ok || err != nil {
		s.t.Fatalf("task %s: found %v, error %v", id, ok, err)
	}
	return x
}

func (s *effectShard) effect() Task { return s.task(s.declare.ID) }

func TestGapBetweenTermsDoesNotCountTowardsAPromise(t *testing.T) {
	const elapsed = 10_000
	waits := map[string]func(*effectShard) (end func() int64){
		"inquiry": func(s *effectShard) func() int64 {
			return func() int64 { return s.effect().Txn.Inquiry.ActiveMillis }
		},
		"second verification": func(s *effectShard) func() int64 {
			s.apply(&Complete{ID: s.effect().Txn.Verify, Agent: "verifier", Epoch: 1, Result: []byte(`false`)})
			return func() int64 { return s.task(s.effect().Txn.Verify).NotBeforeMillis }
		},
		"rollback": func(s *effectShard) func() int64 {
			s.apply(&Rollback{ID: s.declare.ID, By: "ann"})
			return func() int64 { return s.task(s.effect().Txn.Rollback).NotBeforeMillis }
		},
	}
	for name, x := range map[string]struct {
		first, then uint8
		postponed   int64
	}{
		"format 7":       {shard.Format7, shard.Format7, 3*hourMillis + unrecordedJumpMillis},
		"format 6":       {shard.Format6, shard.Format6, hourMillis},
		"upgraded later": {shard.Format6, shard.Format7, 3 * hourMillis},
	} {
		for wait, begin := range waits {
			s := newEffectShard(t, x.first)
			s.apply(&Cancel{ID: s.declare.ID})
			end := begin(s)
			s.apply(&shard.Format{Version: x.then})
			s.tick(1, elapsed)
			s.apply(&ClockStepSince{ToMillis: s.at.TimeMillis + hourMillis})
			s.at.TimeMillis += hourMillis
			s.tick(2, hourMillis)
			s.tick(2, elapsed)
			s.tick(3, hourMillis)
			if got := end() - (1000 + effectLeaseMillis); got != x.postponed {
				t.Errorf("%s, %s: postponed by %d ms, want %d", name, wait, got, x.postponed)
			}
		}
	}
}

func TestOnlyAnOpenPromiseNeedsTicks(t *testing.T) {
	s := newEffectShard(t, shard.Format7)
	expect := func(when string, term uint64, idleMillis int64, want bool) {
		t.Helper()
		if got := s.NeedsTick(term, s.at.TimeMillis+idleMillis); got != want {
			t.Errorf("%s: NeedsTick is %v, want %v", when, got, want)
		}
	}
	expect("while the effect runs", 2, hourMillis, false)
	s.apply(&Cancel{ID: s.declare.ID})
	expect("just after an entry", 1, minTickMillis, false)
	expect("in a new term", 2, 0, true)
	expect("on an idle shard", 1, promisedMillis/tickParts, true)
	s.tick(1, promisedMillis)
	expect("after the promise", 2, hourMillis, false)
}

// Otherwise a long promise would never end on a host that runs for a few hours at a time.
func TestLongPromiseNeedsFrequentTicks(t *testing.T) {
	s := newEffectShard(t, shard.Format7)
	s.apply(&Cancel{ID: s.declare.ID})
	s.promises.untilMillis += 24 * hourMillis
	if !s.NeedsTick(1, s.at.TimeMillis+60_000) {
		t.Error("a shard with a promise of 24 hours needs no tick after an idle minute")
	}
}

func TestReleaseOfARedeliveredEffectNeedsVerification(t *testing.T) {
	declareAgain := func(s *effectShard) { s.apply(s.declare) }
	acceptTwice := func(s *effectShard) {
		id := s.declare.ID
		s.apply(&HandoffOffer{ID: id, Agent: "payer", Epoch: s.effect().Epoch, Key: "offer", To: "receiver"})
		for range 2 {
			s.apply(&HandoffAccept{ID: id, Number: 1, Agent: "receiver"})
		}
	}
	grantAnew := func(s *effectShard) {
		s.apply(s.declare)
		s.apply(&EndAttempt{Fail: Fail{ID: s.declare.ID, Agent: "payer", Epoch: s.effect().Epoch, Retryable: true}, Observed: ObservedRelease, NotDone: true})
		s.apply(s.declare)
	}
	for name, x := range map[string]struct {
		format uint8
		before func(*effectShard)
		want   shard.State
	}{
		"repeated declaration":    {shard.Format7, declareAgain, shard.StateUnknown},
		"repeated accept":         {shard.Format7, acceptTwice, shard.StateUnknown},
		"an earlier lease's only": {shard.Format7, grantAnew, shard.StateReady},
		"format 6":                {shard.Format6, declareAgain, shard.StateReady},
	} {
		s := newEffectShard(t, x.format)
		x.before(s)
		held := s.effect()
		if o := s.apply(&Release{ID: held.ID, Agent: held.Agent, Epoch: held.Epoch}); o.State != x.want {
			t.Errorf("%s: the released effect is %s, want %s", name, o.State, x.want)
		}
	}
}

// The verifier looks while the holder may act, and reports only after both their leases have expired.
func TestLateNoOfAVerifierDoesNotCount(t *testing.T) {
	for format, want := range map[uint8]shard.State{shard.Format6: shard.StateCancelled, shard.Format7: shard.StateUnknown} {
		s := newEffectShard(t, format)
		s.apply(&Cancel{ID: s.declare.ID})
		verify := s.effect().Txn.Verify
		s.tick(1, promisedMillis)
		s.apply(&Expire{ID: verify, Agent: "verifier", Epoch: 1})
		s.tick(1, promisedMillis)
		s.Apply(s.at, (&Due{ID: verify}).Append(nil), nil) // the retry may have been ready at once
		s.apply(&Complete{ID: verify, Agent: "verifier", Epoch: 1, Result: []byte(`false`)})
		if got := s.effect().State; got != want {
			t.Errorf("format %d: the effect is %s, want %s", format, got, want)
		}
	}
}

// The verifier saves what it has seen while the holder may act, and its next attempt reports that.
func TestSavedNoOfAVerifierDoesNotCount(t *testing.T) {
	saves := map[string]func(shard.TaskID) shard.Command{
		"step": func(id shard.TaskID) shard.Command {
			return &SaveSteps{Claim: Claim{ID: id, Agent: "verifier", Epoch: 1}, Steps: []NewStep{{Name: "look", Kind: StepValue, Value: []byte(`false`)}}}
		},
		"checkpoint": func(id shard.TaskID) shard.Command {
			return &Attach{ID: id, Agent: "verifier", Epoch: 1, State: []byte(`false`)}
		},
	}
	for name, save := range saves {
		for format, want := range map[uint8]shard.State{shard.Format6: shard.StateCancelled, shard.Format7: shard.StateUnknown} {
			s := newEffectShard(t, format)
			s.apply(&Cancel{ID: s.declare.ID})
			verify := s.effect().Txn.Verify
			s.apply(save(verify))
			s.tick(1, promisedMillis)
			s.apply(&EndAttempt{Fail: Fail{ID: verify, Agent: "verifier", Epoch: 1, Retryable: true}, Observed: ObservedRelease})
			s.apply(&Complete{ID: verify, Agent: "verifier", Epoch: 2, Result: []byte(`false`)})
			if got := s.effect().State; got != want {
				t.Fatalf("%s, format %d: the effect is %s, want %s", name, format, got, want)
			}
			if want != shard.StateUnknown {
				continue
			}
			verify = s.effect().Txn.Verify
			s.apply(save(verify))
			s.apply(&Complete{ID: verify, Agent: "verifier", Epoch: 1, Result: []byte(`false`)})
			if got := s.effect().State; got != shard.StateCancelled {
				t.Errorf("%s: after a new verification, the effect is %s, want cancelled", name, got)
			}
		}
	}
}

func TestUndoWaitsForItsStepAcrossTerms(t *testing.T) {
	s := newEffectShard(t, shard.Format7)
	id := shard.NewTaskID(1, 1, 2)
	holder := Claim{ID: id, Agent: "worker", Epoch: 1}
	s.apply(submitOf(id, testSpec()))
	s.apply(&SaveSteps{Claim: holder, Steps: []NewStep{{Name: "book" + undoSuffix, Kind: StepUndo, Value: submitOf(id, testSpec()).Append(nil)}}})
	s.apply(&Cancel{ID: id})
	undo := s.task(id).Txn.Rollback
	s.tick(2, hourMillis)
	if wait := s.task(undo).NotBeforeMillis - s.at.TimeMillis; wait != effectLeaseMillis {
		t.Errorf("after a restart with a clock that is ahead, the undo waits %d ms, want %d", wait, effectLeaseMillis)
	}
	s.Apply(s.at, (&Suspend{Claim: holder, Names: []string{"book"}, Need: 1}).Append(nil), nil) // it is refused
	if got := s.task(undo).State; got != shard.StateReady {
		t.Errorf("after its holder has stopped, the undo is %s, want ready", got)
	}
}
