package task

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

func (c *lossRun) periodEnd(shardID uint32) *EndVerificationPeriod {
	return &EndVerificationPeriod{LostUntilMillis: c.shards[shardID].Fence().LostUntilMillis, By: "ann"}
}

func (c *lossRun) endPeriod() {
	for id := uint32(1); id < 4; id++ {
		c.must(id, c.periodEnd(id))
		c.restart(id)
	}
}

func (c *lossRun) answerVerifier(effect shard.TaskID, result string) {
	verifier := c.task(effect).Txn.Verify
	c.must(verifier.Shard(), &Complete{ID: verifier, Agent: "w", Epoch: c.claim(verifier).Epoch, Result: []byte(result)})
}

func TestEndOfThePeriodReleasesOnlyNewEffects(t *testing.T) {
	c := newLossRun(t, 1)
	restored := c.declare("pay", nil)
	workflow := c.declare("root", nil)
	c.restoreAll(1000)
	c.now += newWorkWaitMillis
	unanswered := c.declare("pay", nil)
	inconclusive := c.declare("pay", nil)
	c.answerVerifier(inconclusive, "null")
	partial := c.declare("pay", nil)
	c.answerVerifier(partial, `"partial"`)
	cancelled := c.declare("pay", nil)
	c.must(cancelled.Shard(), &Cancel{ID: cancelled, By: "ann"})
	attempted := c.declare("pay", nil)
	c.answerNo(attempted)
	c.lease(attempted)
	c.must(attempted.Shard(), &Doubt{ID: attempted, Agent: "w", Epoch: c.task(attempted).Epoch})
	unapproved := c.declare("pay", func(d *Declare) { d.Terms.Approvers = 1 })
	child := c.spawn(workflow, "pay", false)
	grandchild := c.spawn(c.spawn(workflow, "branch", false), "pay", false)
	newChild := c.spawn(c.declare("root", nil), "pay", false)
	c.wantState(newChild, shard.StateUnknown)

	c.endPeriod()
	c.must(unapproved.Shard(), &Decide{ID: unapproved, By: "ann"})
	for _, id := range []shard.TaskID{unanswered, inconclusive, unapproved, newChild, c.declare("pay", nil)} {
		c.wantState(id, shard.StateReady)
		if got := c.task(id); got.Attempts != 0 {
			t.Errorf("effect %s has used %d attempts, want none", id, got.Attempts)
		}
	}
	for _, id := range []shard.TaskID{restored, partial, attempted, child, grandchild, c.submitFrom(workflow, "pay", 0)} {
		c.wantState(id, shard.StateUnknown)
	}
	c.wantState(cancelled, shard.StateCancelled)
	c.wantState(c.task(unanswered).Txn.Verify, shard.StateCancelled)
}

func TestEndOfThePeriodDoesNotOutlastAnotherLoss(t *testing.T) {
	c := newLossRun(t, 1)
	c.restoreAll(1000)
	late := c.periodEnd(1)
	c.endPeriod()
	c.restoreAll(1000)
	c.now++
	if o := c.apply(1, late); o.Code != shard.BadState {
		t.Errorf("a late duplicate got %+v, want a rejection", o)
	}
	c.wantState(c.declare("pay", nil), shard.StateUnknown)
}

func TestEndOfAnExpiredPeriodReleasesInBatches(t *testing.T) {
	c := newLossRun(t, 1)
	c.restoreAll(1000)
	c.now++
	var last shard.TaskID
	for i := range maxPeriodReleases + 1 {
		d := c.declaration("pay", fmt.Sprint("pay-", i), nil)
		d.ID = shard.NewTaskID(1, c.now, uint64(i))
		c.must(1, d)
		last = d.ID
	}
	c.now += VerificationPeriodMillis
	for _, want := range []shard.State{shard.StateUnknown, shard.StateReady} {
		if o := c.apply(1, c.periodEnd(1)); o.Code != shard.OK || o.Replayed {
			t.Fatalf("got %+v, want a change", o)
		}
		c.wantState(last, want)
	}
	if o := c.apply(1, c.periodEnd(1)); !o.Replayed {
		t.Errorf("got %+v, want a replay", o)
	}
}

func TestEndOfThePeriodNeedsFormat9(t *testing.T) {
	c := newLossRun(t, 1)
	c.load(1, shardCopy{cold: ledgertest.NewMemCold()})
	c.must(1, &shard.Format{Version: shard.Format8})
	c.restoreAll(1000)
	if o := c.apply(1, c.periodEnd(1)); o.Code == shard.OK || c.shards[1].VerificationPeriodEndMillis() == 0 {
		t.Errorf("got %+v, want a rejection that leaves the period active", o)
	}
}

// failWithRefund fails a workflow whose undo is an effect, and returns that effect.
func (c *lossRun) failWithRefund(workflow shard.TaskID) shard.TaskID {
	refund := c.declaration("pay", "", nil)
	claim := c.claim(workflow)
	c.must(workflow.Shard(), &SaveSteps{Claim: claim, Steps: []NewStep{{Name: "pay" + undoSuffix, Kind: StepUndo, Value: refund.Append(nil)}}})
	c.must(workflow.Shard(), &EndAttempt{Fail: Fail{ID: workflow, Agent: "w", Epoch: claim.Epoch}, Observed: ObservedFailure})
	c.wantState(workflow, shard.StateRollingBack)
	return c.task(workflow).Txn.Rollback
}

func TestEndOfThePeriodKeepsTheUndoOfARestoredTaskInDoubt(t *testing.T) {
	c := newLossRun(t, 1)
	root := c.declare("root", nil)
	c.restoreAll(1000)
	c.now += newWorkWaitMillis
	inherited := c.failWithRefund(c.spawn(root, "branch", false))
	fresh := c.failWithRefund(c.declare("root", nil))
	c.wantState(fresh, shard.StateUnknown)
	c.endPeriod()
	c.wantState(fresh, shard.StateReady)
	c.wantState(inherited, shard.StateUnknown)
}
