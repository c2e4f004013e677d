package task

import (
	"testing"

	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/shard"
)

// runningPayment is an order whose effect has a holder.
type runningPayment struct {
	*lossRun
	order, effect shard.TaskID
	epoch         uint64
}

func newRunningPayment(t *testing.T) *runningPayment {
	p := &runningPayment{lossRun: newLossRun(t, 1)}
	p.order = p.declare("order", nil)
	p.effect = p.spawn(p.order, "pay", false)
	p.epoch = p.lease(p.effect)
	return p
}

func (p *runningPayment) cancelTask(id shard.TaskID) {
	p.must(id.Shard(), &Cancel{ID: id})
	p.settle()
	p.restart(p.effect.Shard())
}

func (p *runningPayment) reportNotDone() {
	failure := Fail{ID: p.effect, Agent: "w", Epoch: p.epoch, Error: "the lease was lost"}
	p.must(p.effect.Shard(), &EndAttempt{Fail: failure, Observed: ObservedFailure, NotDone: true})
	p.settle()
}

func (p *runningPayment) orderAgain() {
	id := p.declare("order", nil)
	p.must(id.Shard(), &SaveSteps{Claim: p.claim(id), Steps: []NewStep{{Name: "pay", Kind: StepChild, Child: p.effect, Effect: true}}})
	p.settle()
}

func TestCauseOfACancelledEffect(t *testing.T) {
	type event = func(*runningPayment)
	release := func(p *runningPayment) { p.cancelTask(p.order) }
	cancel := func(p *runningPayment) { p.cancelTask(p.effect) }
	report, reorder := (*runningPayment).reportNotDone, (*runningPayment).orderAgain
	repeatSpawn := func(p *runningPayment) {
		p.apply(p.effect.Shard(), &Spawn{StepRef: StepRef{p.order, "pay", 1}, Child: p.effect})
	}
	for name, tc := range map[string]struct {
		events []event
		state  shard.State
		cause  cause.Code
	}{
		"no report":                {[]event{release}, shard.StateUnknown, cause.CancelledWhileRunning},
		"released":                 {[]event{release, report}, shard.StateCancelled, cause.ReleasedByParent},
		"repeated message":         {[]event{release, report, repeatSpawn}, shard.StateCancelled, cause.ReleasedByParent},
		"called before the report": {[]event{release, reorder, report}, shard.StateReady, cause.Reported},
		"called after the report":  {[]event{release, report, reorder}, shard.StateReady, cause.ReleasedByParent},
		"cancelled by a caller":    {[]event{cancel, release, reorder, report, reorder}, shard.StateCancelled, cause.Cancelled},
	} {
		t.Run(name, func(t *testing.T) {
			p := newRunningPayment(t)
			for _, event := range tc.events {
				event(p)
			}
			p.restart(p.effect.Shard())
			if got := p.task(p.effect); got.State != tc.state || got.Cause != tc.cause.String() {
				t.Errorf("the effect is %s with cause %q, want %s with %q", got.State, got.Cause, tc.state, tc.cause)
			}
		})
	}
}

func TestImitatedErrorIsNoCause(t *testing.T) {
	for message, imitated := range map[string]cause.Code{
		"the customer no longer needs it": cause.ReleasedByParent,
		"rejected by the bank":            cause.Rejected,
		"attempt_timeout":                 cause.AttemptTimeout,
		"a wire cannot be undone: sorry":  cause.UndoBlocked,
		"the API said invalid_value":      cause.Unreadable,
		RepeatErrorPrefix:                 cause.RetryNeedsChoice,
	} {
		if !imitated.Matches("", message) {
			t.Errorf("%q without a cause does not match %s", message, imitated)
		}
		c := newLossRun(t, 1)
		parent, child, _ := c.family(false)
		c.must(child.Shard(), &Fail{ID: child, Agent: "w", Epoch: c.claim(child).Epoch, Error: message})
		c.settle()
		c.restart(parent.Shard())
		if step := c.child(c.claim(parent), "leaf", false); step.hasCause(imitated) || step.cause != cause.Reported {
			t.Errorf("the step that failed with %q has cause %q, want reported", message, step.cause)
		}
		c.must(parent.Shard(), &Cancel{ID: parent, Reason: message})
		if got := c.task(parent); imitated.Matches(got.Cause, got.Error) {
			t.Errorf("the task cancelled with %q matches %s, want cancelled", message, imitated)
		}
	}
}

func TestSpentLimitLastsUntilTheNextError(t *testing.T) {
	c := newLossRun(t, 1)
	id := c.declare("order", nil)
	for _, end := range []EndAttempt{{Cause: cause.BudgetSpent, SpentLimit: SpentLimit{"models", 3}}, {Cause: cause.Reported}} {
		end.Fail = Fail{ID: id, Agent: "w", Epoch: c.claim(id).Epoch, Error: "429", Retryable: true}
		end.Observed = ObservedRelease
		c.must(id.Shard(), &end)
		c.restart(id.Shard())
		if got := c.task(id).SpentLimit; got != end.SpentLimit {
			t.Errorf("%s: the limit is %+v, want %+v", end.Cause, got, end.SpentLimit)
		}
	}
}

func TestRefusedKeyedRetryHasItsOwnCode(t *testing.T) {
	for format, code := range map[uint8]shard.Code{shard.Format6: shard.BadState, shard.Format7: shard.NeedsChoice} {
		w := newKeyWorld(t, 1)
		w.do(&shard.Format{Version: format})
		w.send("0", "1", "2")
		w.complete("1")
		run := w.failAfterEffect()
		w.complete("2")
		w.equal("rejected as a repeat", RejectedAsRepeat(w.want(code, &Retry{ID: run})), true)
	}
}
