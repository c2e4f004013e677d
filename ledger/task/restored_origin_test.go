package task

import (
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// restoreAll loses the given time in all shards, with the commands of a restore.
func (c *lossRun) restoreAll(lostMillis int64) {
	copies := c.copyAll()
	c.now += lostMillis
	c.lose(copies)
	for id := range copies {
		c.must(id, StartVerificationPeriod())
		c.restart(id)
	}
	c.settle()
}

func withoutVerifier(d *Declare) {
	d.Terms.Verify = Hook{}
	d.Terms.Verifier = AnyVerifier
}

// submitFrom declares a task as a node does for the holder of creator. An effect has no verifier.
func (c *lossRun) submitFrom(creator shard.TaskID, action string, delayMillis int64) shard.TaskID {
	p := shard.Provenance{Ancestors: []shard.TaskID{creator}, CreatedIn: creator, ReachedMillis: c.task(creator).ReachedMillis}
	return c.declare(action, func(d *Declare) {
		withoutVerifier(d)
		d.Spec.Provenance = p.Encode()
		if delayMillis > 0 {
			d.Spec.NotBeforeMillis = c.now + delayMillis
		}
	})
}

// answerNo completes the effect's verify task with "no".
func (c *lossRun) answerNo(effect shard.TaskID) {
	verifier := c.task(effect).Txn.Verify
	c.must(verifier.Shard(), &Complete{ID: verifier, Agent: "w", Epoch: c.claim(verifier).Epoch, Result: []byte("false")})
}

func TestVerificationPeriodCoversOnlyEffectsWithAVerifier(t *testing.T) {
	c := newLossRun(t, 1)
	c.restoreAll(1000)
	c.now += VerificationPeriodMillis - 1000
	c.wantState(c.declare("pay", withoutVerifier), shard.StateReady)
	effect := c.declare("pay", func(d *Declare) { d.Terms.Approvers = 1 })
	c.must(effect.Shard(), &Decide{ID: effect, By: "ann"})
	c.wantState(effect, shard.StateUnknown)
	c.answerNo(effect)
	c.wantState(effect, shard.StateReady)
	if attempts := c.task(effect).Attempts; attempts != 0 {
		t.Errorf("the verification used %d attempts, want none", attempts)
	}
	c.wantState(c.submitFrom(effect, "pay", 0), shard.StateReady)

	c.now += 2000
	c.wantState(c.declare("pay", nil), shard.StateReady)
	c.restoreAll(1000)
	c.wantState(c.declare("pay", nil), shard.StateUnknown)
}

func TestVerificationPeriodAwaitsALongLeaseOnlyForALostOrigin(t *testing.T) {
	const hour = 3_600_000
	c := newLossRun(t, 1)
	restored := c.declare("root", nil)
	c.restoreAll(1000)
	c.now += newWorkWaitMillis
	for parent, want := range map[shard.TaskID]shard.State{c.submitFrom(restored, "branch", 0): shard.StateUnknown, c.declare("branch", nil): shard.StateReady} {
		d := c.declaration("pay", "of "+parent.String(), func(d *Declare) { d.Spec.Parent = parent })
		d.Spec.LeaseMillis = hour
		c.must(parent.Shard(), &SaveSteps{Claim: c.claim(parent), Steps: []NewStep{{Name: "pay", Kind: StepChild, Task: d.Append(nil), Effect: true}}})
		c.wantState(d.ID, shard.StateUnknown)
		c.answerNo(d.ID)
		c.wantState(d.ID, want)
	}
}

func TestVerificationPeriodNeedsFormat8(t *testing.T) {
	c := newLossRun(t, 1)
	for id := uint32(1); id < 4; id++ {
		c.load(id, shardCopy{cold: ledgertest.NewMemCold()})
		c.must(id, &shard.Format{Version: shard.Format7})
	}
	creator := c.declare("root", nil)
	c.lose(c.copyAll())
	if o := c.apply(1, StartVerificationPeriod()); o.Code != shard.Invalid {
		t.Errorf("got %+v, want a rejection", o)
	}
	c.wantState(c.submitFrom(creator, "pay", 0), shard.StateReady)
}

func TestLostHistoryDoubtsTheEffectOfAnUnknownCreator(t *testing.T) {
	c := newLossRun(t, 1)
	gone := shard.NewTaskID(1, c.now, 1) // evicted or lost
	c.restoreAll(1000)
	p := shard.Provenance{Ancestors: []shard.TaskID{gone}, CreatedIn: gone}
	c.wantState(c.declare("pay", func(d *Declare) {
		withoutVerifier(d)
		d.Spec.Provenance = p.Encode()
	}), shard.StateUnknown)
}

func TestLostHistoryDoubtEndsInALoopOfSubmissions(t *testing.T) {
	c := newLossRun(t, 1)
	generation := c.declare("loop", nil)
	c.restoreAll(2500) // the lost history can have reached the third generation
	c.now += 60_000    // time without a worker proves nothing
	for _, want := range []shard.State{shard.StateUnknown, shard.StateUnknown, shard.StateUnknown, shard.StateReady, shard.StateReady} {
		c.wantState(c.submitFrom(generation, "pay", 0), want)
		generation = c.submitFrom(generation, "loop", 1000)
		c.now += 1000
		c.must(generation.Shard(), &Due{ID: generation})
		c.restart(generation.Shard())
	}
}

func TestLostHistoryKeepsAReportedWait(t *testing.T) {
	const wait = 1_800_000
	c := newLossRun(t, 1)
	effect := c.declare("pay", nil)
	c.lease(effect)
	report := EndAttempt{Fail: Fail{ID: effect, Agent: "w", Epoch: c.task(effect).Epoch, Retryable: true}, Observed: ObservedUnknown, DelayMillis: wait}
	c.must(effect.Shard(), &report)
	before := c.task(effect).Txn.Inquiry.ActiveMillis
	c.restoreAll(1000)
	if after := c.task(effect).Txn.Inquiry.ActiveMillis; after != before || before < c.now+wait/2 {
		t.Errorf(`a "no" counts from %d, and before the restore from %d; want both about %d after %d`, after, before, wait, c.now)
	}
}

func TestProvenanceKeepsReachedMillis(t *testing.T) {
	for _, p := range []shard.Provenance{{}, {ReachedMillis: 7}, {ResultClass: "c"}, {Original: "o"}, {ResultClass: "c", Original: "o", ReachedMillis: 7}} {
		p.Ancestors = []shard.TaskID{shard.NewTaskID(1, 1, 1)}
		b := p.Encode()
		if got := shard.DecodeProvenance(b); got.ReachedMillis != p.ReachedMillis || got.Original != p.Original || reachedIn(b) != p.ReachedMillis {
			t.Errorf("%+v decodes as %+v, reached at %d", p, got, reachedIn(b))
		}
	}
}

func TestKeyVerifiesTheEffectsOfARunThatARestoredTaskJoins(t *testing.T) {
	w := newKeyWorld(t, 1)
	w.do(&shard.Format{Version: shard.Format8})
	w.send("0")
	w.complete("1")
	sender := shard.NewTaskID(1, w.now, 1)
	tasks := w.shards[1]
	tasks.noteLoss(shard.Loss{ToMillis: w.now})
	w.now += 1000
	w.send("1")
	_, run := tasks.find(w.key().Open)
	w.equal("run is in doubt before the message", tasks.inLostHistory(run), false)
	spec := testSpec()
	spec.Provenance = (&shard.Provenance{Ancestors: []shard.TaskID{sender}, CreatedIn: sender}).Encode()
	w.equal("message joins", tasks.joinRun(run, &keyMessage{KeySend: KeySend{Task: submitOf(sender, spec).Append(nil)}}), true)
	w.equal("run is in doubt", tasks.inLostHistory(run), true)
}

func TestCancelDuringTheFirstVerificationTakesEffectAfterTheAnswer(t *testing.T) {
	for answer, want := range map[string]shard.State{"false": shard.StateCancelled, "true": shard.StateCompleted} {
		c := newLossRun(t, 1)
		c.restoreAll(1000)
		c.now += newWorkWaitMillis
		effect := c.declare("pay", nil)
		for range 2 {
			c.must(effect.Shard(), &Cancel{ID: effect, By: "ann"})
			c.wantState(effect, shard.StateUnknown)
			c.restart(effect.Shard())
		}
		verifier := c.task(effect).Txn.Verify
		c.must(verifier.Shard(), &Complete{ID: verifier, Agent: "w", Epoch: c.claim(verifier).Epoch, Result: []byte(answer)})
		c.wantState(effect, want)
	}
}
