package task

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

func TestLimitKeysTakeTurns(t *testing.T) {
	c := newShardSet(t)
	for range 5 {
		c.submit(2, "busy", nil)
	}
	c.settle()
	c.submit(3, "late", nil)
	c.submit(3, "late", nil)
	c.wantReady() // the limit does not exist
	c.put(LimitRule{Running: 1})
	order := ""
	for c.settle(); len(c.in(shard.StateReady)) > 0; c.settle() {
		id := c.in(shard.StateReady)[0]
		c.wantReady(id)
		c.run(id)
		c.restart(limitHome)
		order += c.task(id).Txn.Terms.Limit.Key[:1]
	}
	if order != "blblbbb" {
		t.Errorf("the keys ran in the order %s", order)
	}
	c.wantIdle()
}

func TestLimitOrdersAKeyByPriorityAndAge(t *testing.T) {
	c := newShardSet(t)
	old := c.submit(3, "k", nil)
	c.now++
	young := c.submit(2, "k", nil)
	urgent := c.submit(2, "k", func(d *Declare) { d.Spec.Priority = PriorityHigh })
	c.settle()
	c.put(LimitRule{RunningEach: 1})
	for _, id := range []shard.TaskID{urgent, old, young} {
		c.wantReady(id)
		c.run(id)
	}
}

func TestEveryEndOfALeaseFreesTheSlot(t *testing.T) {
	fail := func(id shard.TaskID, epoch uint64) Fail {
		return Fail{ID: id, Agent: "w", Epoch: epoch, Retryable: true}
	}
	for name, end := range map[string]func(shard.TaskID, uint64) shard.Command{
		"completion": func(id shard.TaskID, epoch uint64) shard.Command { return &Complete{ID: id, Agent: "w", Epoch: epoch} },
		"failure":    func(id shard.TaskID, epoch uint64) shard.Command { return &Fail{ID: id, Agent: "w", Epoch: epoch} },
		"backoff":    func(id shard.TaskID, epoch uint64) shard.Command { return new(fail(id, epoch)) },
		"expiry":     func(id shard.TaskID, epoch uint64) shard.Command { return &Expire{ID: id, Agent: "w", Epoch: epoch} },
		"lost lease": func(id shard.TaskID, epoch uint64) shard.Command { return &Release{ID: id, Agent: "w", Epoch: epoch} },
		"release": func(id shard.TaskID, epoch uint64) shard.Command {
			return &EndAttempt{Fail: fail(id, epoch), Observed: ObservedRelease}
		},
		"cancel":  func(id shard.TaskID, _ uint64) shard.Command { return &Cancel{ID: id} },
		"timeout": func(id shard.TaskID, _ uint64) shard.Command { return &Timeout{ID: id} },
	} {
		t.Run(name, func(t *testing.T) {
			c := newShardSet(t)
			c.put(LimitRule{Running: 1})
			first := c.submit(2, "a", func(d *Declare) { d.Spec.DeadlineMillis = c.now + 10 })
			c.wantReady(first)
			epoch := c.lease(first)
			next := c.submit(3, "b", nil)
			c.wantReady()
			c.now += 10
			c.must(2, end(first, epoch))
			c.wantReady(next)
		})
	}
}

func TestStealsAndUnknownEffectsKeepTheSlot(t *testing.T) {
	c := newShardSet(t)
	c.put(LimitRule{Running: 1})
	pay := c.submit(2, "a", asEffect)
	c.wantReady(pay)
	next := c.submit(3, "b", nil)
	epoch := c.must(2, &Steal{ID: pay, From: "w", FromEpoch: c.lease(pay), Agent: "thief"}).Epoch
	c.wantReady()
	c.must(2, &Expire{ID: pay, Agent: "thief", Epoch: epoch})
	c.wantReady()
	c.must(2, &Resolve{ID: pay, By: "ann", As: ResolveCompleted, Evidence: "the bank has it"})
	c.wantReady(next)
}

func TestApprovalComesBeforeTheSlot(t *testing.T) {
	c := newShardSet(t)
	c.put(LimitRule{Running: 1})
	held := c.submit(2, "a", func(d *Declare) { d.Terms.Approvers = 1 })
	free := c.submit(2, "a", nil)
	c.wantReady(free)
	c.must(2, &Decide{ID: held, By: "ann"})
	c.wantReady(free)
	c.must(2, &Hold{ID: free, Approvers: 1})
	c.wantReady(held)
}

func TestRateCountsFromTheLease(t *testing.T) {
	c := newShardSet(t)
	c.put(LimitRule{StartsEach: 2, WindowMillis: 1000})
	a, b, third := c.submit(2, "k", nil), c.submit(2, "k", nil), c.submit(2, "k", nil)
	c.wantReady(a, b)
	c.now += 60_000 // no agent for a minute
	c.wantReady(a, b)
	c.run(a)
	c.wantReady(b)
	c.now += 999
	c.wantReady(b)
	for shardID := uint32(1); shardID < 4; shardID++ { // a jump of the clock is not elapsed time
		c.apply(shardID, &LimitsDue{})
		c.must(shardID, &shard.ClockStep{ToMillis: c.now + 3_600_000})
	}
	c.now += 3_600_000
	c.wantReady(b)
	c.now++
	c.wantReady(b, third)
	fourth := c.submit(2, "k", nil)
	c.must(2, &Cancel{ID: b}) // never leased, so it used no start
	c.wantReady(third, fourth)
}

func TestSuspendedTaskNeedsASlotButNoStart(t *testing.T) {
	c := newShardSet(t)
	c.put(LimitRule{Running: 1, Starts: 2, WindowMillis: 3_600_000})
	sleeper, next, last := c.submit(2, "k", nil), c.submit(2, "k", nil), c.submit(2, "k", func(d *Declare) { d.Spec.Priority = PriorityLow })
	c.wantReady(sleeper)
	claim := Claim{ID: sleeper, Agent: "w", Epoch: c.lease(sleeper)}
	c.must(2, &SaveSteps{Claim: claim, Steps: []NewStep{{Name: "nap", Kind: StepSleep, Millis: 10, Relative: true}}})
	c.must(2, &Suspend{Claim: claim, Names: []string{"nap"}, Need: 1})
	c.wantReady(next)
	c.restart(2)
	c.now += 10
	c.must(2, &Due{ID: sleeper})
	c.wantReady(next)
	c.run(next) // the second and last start of the window
	c.wantReady(sleeper)
	c.must(2, &Release{ID: sleeper, Agent: "w", Epoch: c.lease(sleeper)})
	c.wantReady() // another attempt is a start
	c.now += 3_600_000
	c.wantReady(sleeper)
	c.run(sleeper)
	c.wantReady(last)
}

func TestUnfinishedTaskKeepsItsSlot(t *testing.T) {
	c := newShardSet(t)
	c.put(LimitRule{RunningEach: 1, Unfinished: true})
	c.restart(limitHome)
	sleeper, next := c.submit(2, "k", nil), c.submit(2, "k", nil)
	c.wantReady(sleeper)
	claim := Claim{ID: sleeper, Agent: "w", Epoch: c.lease(sleeper)}
	c.must(2, &SaveSteps{Claim: claim, Steps: []NewStep{{Name: "nap", Kind: StepSleep, Millis: 10, Relative: true}}})
	c.must(2, &Suspend{Claim: claim, Names: []string{"nap"}, Need: 1})
	c.wantReady()
	c.restart(2)
	c.now += 10
	c.must(2, &Due{ID: sleeper})
	c.wantReady(sleeper)
	c.must(2, &Release{ID: sleeper, Agent: "w", Epoch: c.lease(sleeper)})
	c.wantReady(sleeper)
	c.run(sleeper)
	c.wantReady(next)
	c.run(next)
	c.wantIdle()
}

func TestChangedLimitAppliesToTasksWithoutAnAgent(t *testing.T) {
	c := newShardSet(t)
	c.put(LimitRule{Running: 3})
	a, b, third := c.submit(2, "k", nil), c.submit(2, "k", nil), c.submit(2, "k", nil)
	c.wantReady(a, b, third)
	c.lease(a)
	c.put(LimitRule{Running: 2})
	c.wantReady(b)
	c.put(LimitRule{})
	c.wantReady()
	if o := c.apply(limitHome, &LimitPut{LimitName: testLimit, Rule: LimitRule{Running: 9}, AsOf: 1}); o.Code != shard.NotDue {
		t.Errorf("figures that are out of date: %s", o.Code)
	}
	c.put(LimitRule{Running: 3})
	c.wantReady(b, third)
}

func TestRestoreCountsSlotsThatTheHomeShardMissed(t *testing.T) {
	c := newShardSet(t)
	c.put(LimitRule{Running: 1, Starts: 5, WindowMillis: 1000})
	var backup [4]shardCopy
	backup[1] = c.checkpoint(1)
	pay := c.submit(3, "a", asEffect)
	c.wantReady(pay)
	c.lease(pay)
	next := c.submit(2, "b", nil)
	backup[2], backup[3] = c.checkpoint(2), c.checkpoint(3)
	c.restore(backup)
	c.now += 1000
	c.wantReady() // the effect may still be running
	backup = [4]shardCopy{1: c.checkpoint(1), 2: c.checkpoint(2), 3: c.checkpoint(3)}
	c.restore(backup)
	c.must(3, &Resolve{ID: pay, By: "ann", As: ResolveCompleted, Evidence: "the bank has it"})
	c.now += 999
	c.wantReady() // the starts after the backup are unknown
	c.now++
	c.wantReady(next)
}

func TestInvalidLimitCommands(t *testing.T) {
	c := newShardSet(t)
	long := string(make([]byte, MaxLimitKeyBytes+1))
	declare := func(l LimitRef, self bool) shard.Command {
		return &Declare{ID: shard.NewTaskID(1, 1, 1), Spec: testSpec(), Terms: Terms{Limit: &l, Self: self}, Agent: "w"}
	}
	for i, cmd := range []shard.Command{
		&LimitPut{Rule: LimitRule{Running: 1}}, &LimitPut{LimitName: testLimit, Rule: LimitRule{Starts: 1}},
		&LimitPut{LimitName: testLimit, Rule: LimitRule{Running: MaxLimitCount + 1}},
		&LimitPut{LimitName: testLimit, Rule: LimitRule{Starts: 1, WindowMillis: MaxLimitWindowMillis + 1}},
		&LimitUse{LimitName: testLimit}, &LimitUse{Phase: LimitAsk}, &LimitUse{Phase: LimitAsk, LimitName: testLimit, Key: long},
		declare(LimitRef{}, false), declare(LimitRef{Name: "n", Key: long}, false), declare(LimitRef{Name: "n"}, true),
	} {
		if o := c.apply(limitHome, cmd); o.Code != shard.Invalid || c.shards[limitHome].limits.sum != 0 {
			t.Errorf("command %d: %s", i, o.Code)
		}
	}
}

func TestEraseDeletesTheLimitKey(t *testing.T) {
	c := newShardSet(t)
	id := c.submit(2, "ann@example.com", nil)
	c.must(2, &Cancel{ID: id})
	c.must(2, &Erase{ID: id})
	if l := c.task(id).Txn.Terms.Limit; l.Key != "" {
		t.Errorf("the erased task has the limit %+v", l)
	}
	c.wantIdle()
}

// BenchmarkLimitedTask measures a task's whole life, in all shards, while a backlog waits for the same limit.
func BenchmarkLimitedTask(b *testing.B) {
	for _, size := range []struct{ waiting, keys int }{{100, 1}, {100_000, 1}, {100_000, 100_000}} {
		b.Run(fmt.Sprintf("waiting=%d/keys=%d", size.waiting, size.keys), func(b *testing.B) {
			c := newShardSet(b)
			var queue []shard.TaskID // they are granted in this order
			submit := func() { queue = append(queue, c.submit(2, fmt.Sprint((len(queue)+1)%size.keys), nil)) }
			for range size.waiting {
				submit()
			}
			c.settle()
			c.put(LimitRule{Running: 1})
			for i := 0; b.Loop(); i++ {
				c.settle()
				c.run(queue[i])
				c.settle()
				submit()
			}
		})
	}
}
