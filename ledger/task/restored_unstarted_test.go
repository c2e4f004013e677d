package task

import (
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

// declareRefundable restores the cluster, and declares a new effect that has a verifier, a rollback and a deadline.
func (c *lossRun) declareRefundable(change func(*Terms)) shard.TaskID {
	c.restoreAll(1000)
	c.now += newWorkWaitMillis
	return c.declare("pay", func(d *Declare) {
		d.Spec.Session = "order"
		d.Spec.DeadlineMillis = c.now + 5000
		d.Terms.Rollback = Hook{Action: "refund", Target: "x"}
		change(&d.Terms)
	})
}

func (c *lossRun) passDeadline(effect shard.TaskID) {
	c.now += 5000
	c.must(effect.Shard(), &Timeout{ID: effect})
}

func TestFirstVerificationIsNoAttemptToRollBackAtTheDeadline(t *testing.T) {
	for leased, want := range map[bool]shard.State{false: shard.StateTimedOut, true: shard.StateRollingBack} {
		c := newLossRun(t, 1)
		effect := c.declareRefundable(func(m *Terms) { m.OnFailure = true })
		c.answerNo(effect)
		if leased {
			c.must(effect.Shard(), &Lease{ID: effect, Agent: "w"})
			c.must(effect.Shard(), &Release{ID: effect, Agent: "w", Epoch: c.task(effect).Epoch})
		}
		c.restart(effect.Shard())
		c.passDeadline(effect)
		c.wantState(effect, want)
	}
}

func TestFirstVerificationDoesNotRollBackTheSessionAtTheDeadline(t *testing.T) {
	c := newLossRun(t, 1)
	effect := c.declareRefundable(func(m *Terms) { m.OnFailureAll = true })
	c.answerNo(effect)
	c.settle()
	tasks := c.shards[effect.Shard()]
	letters := tasks.outbox.last
	c.passDeadline(effect)
	c.wantState(effect, shard.StateTimedOut)
	if sent := tasks.outbox.last - letters; sent != 0 {
		t.Errorf("the timeout of an effect that never started sent %d letters, want no request for a session's rollback", sent)
	}
}

func TestNewEffectThatWasOnlyVerifiedCannotBeRolledBack(t *testing.T) {
	c := newLossRun(t, 1)
	effect := c.declareRefundable(func(*Terms) {})
	c.apply(effect.Shard(), &Rollback{ID: effect, By: "ann"})
	c.wantState(effect, shard.StateUnknown)
	c.answerNo(effect)
	c.must(effect.Shard(), &Cancel{ID: effect, By: "ann"})
	c.apply(effect.Shard(), &Rollback{ID: effect, By: "ann"})
	c.wantState(effect, shard.StateCancelled)
}

func TestFirstVerificationLeavesNoErrorBehind(t *testing.T) {
	c := newLossRun(t, 1)
	effect := c.declareRefundable(func(*Terms) {})
	c.answerNo(effect)
	c.passDeadline(effect)
	if got := c.task(effect).Error; got != "" {
		t.Errorf("an effect that timed out after its verification has the error %q, want none", got)
	}
}
