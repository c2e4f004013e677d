package task

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger/shard"
)

// limitRun applies random commands to three shards, and loses, repeats and reorders their messages.
type limitRun struct {
	*shardSet
	r       *rand.Rand
	rule    LimitRule
	ids     []shard.TaskID
	sent    []Letter // every message so far, for late duplicates
	started map[string][]int64
	backup  [4]shardCopy
	leases  int
}

func TestLimitUnderRandomFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many random histories")
	}
	leases := 0
	for seed := range uint64(20 * *seedsFlag) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			c := &limitRun{shardSet: newShardSet(t), r: testseed.Rand(seed, 1), started: map[string][]int64{}}
			for c.rule == (LimitRule{}) {
				if c.rule = (LimitRule{c.r.Uint32N(5), c.r.Uint32N(3), c.r.Uint32N(7), c.r.Uint32N(3), 0, false}); c.rule.Starts+c.rule.StartsEach > 0 {
					c.rule.WindowMillis = 100 + c.r.Int64N(1000)
				}
			}
			c.put(c.rule)
			for range 1500 {
				c.step()
				c.checkRunning()
			}
			leases += c.leases
			c.drain()
			c.wantIdle()
		})
	}
	if leases < 400**seedsFlag {
		t.Errorf("only %d leases were granted during the faults", leases)
	}
}

func (c *limitRun) step() {
	c.now += c.r.Int64N(20)
	shardID := 1 + c.r.Uint32N(3)
	switch n := c.r.IntN(100); {
	case n < 6:
		c.ids = append(c.ids, c.submit(shardID, fmt.Sprint(c.r.IntN(4)), []func(*Declare){nil, nil, nil, asEffect}[c.r.IntN(4)]))
	case n < 55:
		c.deliver(shardID)
	case n < 60 && len(c.sent) > 0:
		l := c.sent[c.r.IntN(len(c.sent))]
		c.applyBytes(l.Shard, l.Command)
	case n < 65:
		c.apply(limitHome, &LimitsDue{})
	case n < 67:
		c.restart(shardID)
	case n < 68:
		c.backUp(shardID)
	case n < 69: // deleting and creating a limit forgets its starts
		if c.rule.WindowMillis == 0 {
			c.put(LimitRule{})
			c.put(c.rule)
		}
	case n < 72 && len(c.ids) > 0:
		id := c.ids[c.r.IntN(len(c.ids))]
		c.apply(id.Shard(), []shard.Command{&Cancel{ID: id}, &Retry{ID: id}, &Due{ID: id}}[c.r.IntN(3)])
	default:
		c.advance([]shard.State{shard.StateReady, shard.StateReady, shard.StateRunning, shard.StateRunning, shard.StateUnknown}[c.r.IntN(5)])
	}
}

// deliver delivers some of a shard's messages in random order, and acknowledges most of those.
func (c *limitRun) deliver(shard uint32) {
	letters := c.shards[shard].Outbox(8)
	var ack Ack
	for _, i := range c.r.Perm(len(letters))[:c.r.IntN(len(letters)+1)] {
		c.applyBytes(letters[i].Shard, letters[i].Command)
		if c.sent = append(c.sent, letters[i]); c.r.IntN(4) > 0 {
			ack.Seqs = append(ack.Seqs, letters[i].Seq)
		}
	}
	c.apply(shard, &ack)
}

// backUp copies one shard, and restores the cluster once it has a copy of each.
func (c *limitRun) backUp(shard uint32) {
	if c.backup[shard] = c.checkpoint(shard); c.backup[1].cold != nil && c.backup[2].cold != nil && c.backup[3].cold != nil {
		c.restore(c.backup)
		c.backup, c.sent = [4]shardCopy{}, nil
	}
}

// advance moves a random task out of a state.
func (c *limitRun) advance(from shard.State) {
	ids := c.in(from)
	if len(ids) == 0 {
		return
	}
	id := ids[c.r.IntN(len(ids))]
	epoch := c.task(id).Epoch
	fail := Fail{ID: id, Agent: "w", Epoch: epoch, Retryable: true}
	switch from {
	case shard.StateReady:
		c.start(id)
	case shard.StateRunning:
		c.must(id.Shard(), []shard.Command{&Complete{ID: id, Agent: "w", Epoch: epoch}, &fail, &Expire{ID: id, Agent: "w", Epoch: epoch},
			&Release{ID: id, Agent: "w", Epoch: epoch}, &EndAttempt{Fail: fail, Observed: ObservedRelease}}[c.r.IntN(5)])
	default:
		c.must(id.Shard(), &Resolve{ID: id, By: "ann", As: []Resolution{ResolveCompleted, ResolveNotDone}[c.r.IntN(2)], Evidence: "e"})
	}
}

// start leases a task and checks both rates.
func (c *limitRun) start(id shard.TaskID) {
	c.lease(id)
	c.leases++
	for key, most := range map[string]uint32{"all": c.rule.Starts, c.task(id).Txn.Terms.Limit.Key: c.rule.StartsEach} {
		times := append(c.started[key], c.now)
		if c.started[key] = times; most > 0 && len(times) > int(most) && c.now-times[len(times)-1-int(most)] < c.rule.WindowMillis {
			c.t.Fatalf("%+v: key %s started at %v", c.rule, key, times)
		}
	}
}

// checkRunning checks both concurrency figures whenever a task is ready or running. Effects that a restore
// left unknown may exceed them alone, because the backup's shards are from different times.
func (c *limitRun) checkRunning() {
	count := map[string]uint32{}
	active := append(c.in(shard.StateReady), c.in(shard.StateRunning)...)
	for _, id := range append(c.in(shard.StateUnknown), active...) {
		if task := c.task(id); task.State != shard.StateUnknown || task.Txn.Slot.State == SlotInUse {
			count["all"]++
			count[task.Txn.Terms.Limit.Key]++
		}
	}
	for _, id := range active {
		if c.rule.Running > 0 && count["all"] > c.rule.Running || c.rule.RunningEach > 0 && count[c.task(id).Txn.Terms.Limit.Key] > c.rule.RunningEach {
			c.t.Fatalf("%+v: slots in use: %v", c.rule, count)
		}
	}
}

// drain checks that every task finishes once the faults stop.
func (c *limitRun) drain() {
	for rounds := 0; len(c.in(shard.StateSubmitted))+len(c.in(shard.StateReady))+len(c.in(shard.StateRunning))+len(c.in(shard.StateUnknown)) > 0; rounds++ {
		if rounds > 3*len(c.ids) {
			c.t.Fatalf("%+v: %d tasks never start", c.rule, len(c.in(shard.StateSubmitted)))
		}
		c.now += 60_000
		for _, id := range c.in(shard.StateSubmitted) {
			if c.task(id).NotBeforeMillis != 0 {
				c.must(id.Shard(), &Due{ID: id})
			}
		}
		c.settle()
		c.checkRunning()
		for _, id := range c.in(shard.StateReady) {
			c.start(id)
		}
		for _, id := range c.in(shard.StateRunning) {
			c.must(id.Shard(), &Complete{ID: id, Agent: "w", Epoch: c.task(id).Epoch})
		}
		for _, id := range c.in(shard.StateUnknown) {
			c.must(id.Shard(), &Resolve{ID: id, By: "ann", As: ResolveCompleted, Evidence: "e"})
		}
	}
}
