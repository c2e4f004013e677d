package task

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

// failAfterEffect lets the open run read its message and submit a task, and then fails it.
func (w *keyWorld) failAfterEffect() shard.TaskID {
	w.read(1)
	c := w.claim()
	w.do(&RecordRequests{Claim: c, Requests: []string{"submit"}})
	return w.do(&Fail{ID: c.ID, Agent: c.Agent, Epoch: c.Epoch, Error: "down"}).ID
}

func TestRunWithASubmissionNeverSeesANewState(t *testing.T) {
	for _, state := range []string{"7", strings.Repeat("7", 2*StoredPayloadBytes)} {
		w := newKeyWorldFormat6(t, 1)
		w.send("0", "1", "2")
		w.complete(state)
		run := w.failAfterEffect()
		w.equal("plan has a new state", must(w.shards[1].RetryPlan(run)).NewState, false)
		w.equal("retry behind the open run", w.do(&Retry{ID: run}).State, shard.StateSubmitted)
		w.send("3")
		w.complete("8")
		failed, _ := w.task(run)
		w.equal("queued retry is a dead letter", failed.DeadLetter(), true)
		w.equal("its error", failed.Error, staleRunError)
		w.equal("message of the next run", w.read(1), "3")
		w.complete("9")
		w.checkpoint(1)
		w.equal("plan has a new state", must(w.shards[1].RetryPlan(run)).NewState, true)
		w.equal("refusal", w.want(shard.BadState, &Retry{ID: run}).Detail, NewStateDetail)

		w.do(&RetryRun{IgnoreNewState, &Retry{ID: run}})
		w.checkpoint(1)
		w.equal("input of the forced run", string(w.open().Spec.Input), state)
		w.equal("its message", w.read(1), "1")
		w.read(2)
		w.do(&Suspend{w.claim(), []string{"m#2"}, 1})
		w.send("4")
		w.equal("run after a message that it must not read", w.open().State, shard.StateReady)
		w.complete("10")
		w.equal("input of the next run", string(w.open().Spec.Input), "9")
		w.equal("its message", w.read(1), "4")
		w.replay()
	}
}

func TestRunWithAnEffectContinuesWithAnUnchangedState(t *testing.T) {
	for _, choice := range []OnNewState{RefuseOnNewState, IgnoreNewState} {
		w := newKeyWorldFormat6(t, 1)
		w.send("1")
		w.do(&RetryRun{choice, &Retry{ID: w.failAfterEffect()}})
		w.complete("1")
		w.equal("state", string(w.key().State), "1")
	}
}

func TestRestartedRunSendsOnlyAfterItsEarlierSends(t *testing.T) {
	for _, forced := range []bool{false, true} {
		w := newKeyWorldFormat6(t, 1)
		value := func(name string) shard.Command {
			return w.save(NewStep{Name: name, Kind: StepValue, Value: []byte("1")})
		}
		fail := func(reason string) shard.TaskID {
			c := w.claim()
			return w.do(&Fail{ID: c.ID, Agent: c.Agent, Epoch: c.Epoch, Error: reason}).ID
		}
		w.send("1", "2")
		w.read(1)
		w.do(value("!send:a"))
		run := fail("down")
		w.read(1)
		w.complete("2")
		w.do(&Retry{ID: run})
		w.checkpoint(1)
		w.equal("input of the restarted run", string(w.open().Spec.Input), "2")
		reason := w.want(shard.BadState, value("!send:b/id")).Detail
		w.equal("rejection", reason, RepeatError(run, "!send:a", "!send:b"))
		if forced {
			fail(reason)
			w.equal("plan may repeat", must(w.shards[1].RetryPlan(run)).MayRepeat, true)
			w.do(&RetryRun{RepeatOnNewState, &Retry{ID: run}})
		} else {
			w.do(w.save(NewStep{Name: "!send:a/!sent", Kind: StepChild, Child: run}))
		}
		w.do(value("!send:b/id"))
		w.replay()
	}
}

func TestRetriedRunDoesNotWaitForMatchingCode(t *testing.T) {
	w := newKeyWorldFormat6(t, 1)
	release := func() shard.State {
		c := w.claim()
		fail := Fail{ID: c.ID, Agent: c.Agent, Epoch: c.Epoch, Error: mismatchCode + ": the step has changed", Retryable: true}
		return w.do(&EndAttempt{Fail: fail, Observed: ObservedRelease}).State
	}
	run := w.send("1")
	w.read(1)
	w.equal("first run after a mismatch", release(), shard.StateReady)
	w.do(&Cancel{ID: run})
	w.do(&Retry{ID: run})
	w.send("2")
	w.equal("retried run after a mismatch", release(), shard.StateFailed)
	w.equal("message of the next run", w.read(1), "2")
	w.want(shard.Invalid, &RetryRun{Command: &Retry{ID: run}})
	w.replay()
}
