package task

import (
	"maps"
	"slices"
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// limitHome is the home shard of the tests' limit.
const limitHome = 1

var testLimit = LimitName{"default", "export"}

// shardSet is three task shards whose cross-shard messages a test delivers.
type shardSet struct {
	t      testing.TB
	shards [4]*Tasks // index 0 is unused
	colds  [4]*ledgertest.MemCold
	now    int64
	serial uint64
	twins  [4]*pagedTwin
}

func newShardSet(t testing.TB) *shardSet {
	c := &shardSet{t: t, now: 1_790_000_000_000}
	for shardID := uint32(1); shardID < 4; shardID++ {
		c.colds[shardID] = ledgertest.NewMemCold()
		c.shards[shardID] = NewTasks(shardID, c.colds[shardID], func([]byte) {})
		c.twins[shardID] = newPagedTwin(t, shardID, c.colds[shardID], nil)
		c.apply(shardID, &shard.Format{Version: shard.FormatNow})
	}
	return c
}

func (c *shardSet) apply(shard uint32, cmd shard.Command) shard.Outcome {
	return c.applyBytes(shard, cmd.Append(nil))
}

func (c *shardSet) applyBytes(shardID uint32, cmd []byte) shard.Outcome {
	c.serial++
	at := shard.At{Index: c.serial, Term: 1, TimeMillis: c.now}
	if c.serial < 250 { // a twin is too slow for long tests
		o, _ := c.twins[shardID].applyBeside(c.t, c.shards[shardID], at, cmd)
		return o
	}
	o, _ := c.shards[shardID].Apply(at, cmd, nil)
	return o
}

func (c *shardSet) must(shardID uint32, cmd shard.Command) shard.Outcome {
	c.t.Helper()
	o := c.apply(shardID, cmd)
	if o.Code != shard.OK {
		c.t.Fatalf("%T: %s %s", cmd, o.Code, o.Detail)
	}
	return o
}

func (c *shardSet) put(rule LimitRule) {
	c.must(limitHome, &LimitPut{LimitName: testLimit, Rule: rule, AsOf: c.serial})
}

// submit creates a task with the limit. change, if not nil, modifies it first.
func (c *shardSet) submit(shardID uint32, key string, change func(*Declare)) shard.TaskID {
	d := &Declare{ID: shard.NewTaskID(shardID, c.now, c.serial), Spec: testSpec(), Terms: Terms{Limit: &LimitRef{testLimit.Name, key, limitHome}}}
	if change != nil {
		change(d)
	}
	d.RequestHash = DeclareHash(&d.Spec, &d.Terms)
	return c.must(shardID, d).ID
}

func asEffect(d *Declare) {
	d.Spec.Guarantee, d.Spec.Key, d.Terms.Verifier = shard.ExactlyOnce, "pay-"+d.ID.String(), AnyVerifier
}

// settle delivers messages and runs the limits' timer until neither has work.
func (c *shardSet) settle() {
	for busy := true; busy; {
		busy = false
		for shard := uint32(1); shard < 4; shard++ {
			var ack Ack
			for _, l := range c.shards[shard].Outbox(256) {
				c.applyBytes(l.Shard, l.Command)
				ack.Seqs, busy = append(ack.Seqs, l.Seq), true
			}
			c.apply(shard, &ack)
		}
		if due, _ := c.shards[limitHome].LimitsDueMillis(); due != 0 && due <= c.now {
			c.apply(limitHome, &LimitsDue{})
			busy = true
		}
	}
}

func (c *shardSet) task(id shard.TaskID) Task {
	task, _, err := c.shards[id.Shard()].Task(id)
	if err != nil {
		c.t.Fatal(err)
	}
	return task
}

// in returns the tasks that are in a state, by shard and age.
func (c *shardSet) in(state shard.State) (ids []shard.TaskID) {
	for _, s := range c.shards[1:] {
		s.Live(func(b Brief) bool {
			if b.State == state {
				ids = append(ids, b.ID)
			}
			return true
		})
	}
	return ids
}

func (c *shardSet) wantReady(want ...shard.TaskID) {
	c.t.Helper()
	c.settle()
	slices.SortFunc(want, shard.TaskID.Compare)
	if got := c.in(shard.StateReady); !slices.Equal(got, want) {
		c.t.Fatalf("ready tasks: %v, want %v", got, want)
	}
}

func (c *shardSet) lease(id shard.TaskID) uint64 {
	return c.must(id.Shard(), &Lease{ID: id, Agent: "w"}).Epoch
}

func (c *shardSet) run(id shard.TaskID) {
	c.must(id.Shard(), &Complete{ID: id, Agent: "w", Epoch: c.lease(id)})
}

// shardCopy is a checkpoint of a shard.
type shardCopy struct {
	cold *ledgertest.MemCold
	meta []byte
}

func (c *shardSet) checkpoint(shard uint32) shardCopy {
	puts, deletes, meta := c.shards[shard].Freeze()
	if err := ledgertest.UniqueKeys(puts, deletes); err != nil {
		c.t.Fatal(err)
	}
	cold := c.colds[shard]
	cold.Write(puts, deletes)
	c.shards[shard].Thaw()
	return shardCopy{&ledgertest.MemCold{Keys: slices.Clone(cold.Keys), Rows: maps.Clone(cold.Rows)}, meta}
}

func (c *shardSet) load(shard uint32, from shardCopy) {
	c.colds[shard], c.shards[shard] = from.cold, NewTasks(shard, from.cold, func([]byte) {})
	c.twins[shard] = newPagedTwin(c.t, shard, from.cold, from.meta)
	if err := c.shards[shard].Restore(from.meta); err != nil {
		c.t.Fatal(err)
	}
}

// restart replaces a shard by one that is loaded from a checkpoint, and checks that nothing differs.
func (c *shardSet) restart(shard uint32) {
	old := c.shards[shard]
	c.load(shard, c.checkpoint(shard))
	due, requests := old.LimitsDueMillis()
	_, usage, _ := old.Limit(testLimit, "")
	newDue, newRequests := c.shards[shard].LimitsDueMillis()
	_, newUsage, _ := c.shards[shard].Limit(testLimit, "")
	if old.Digest() != c.shards[shard].Digest() || due != newDue || requests != newRequests || usage != newUsage {
		c.t.Fatalf("shard %d differs after a restart: due %d and %d, usage %+v and %+v", shard, due, newDue, usage, newUsage)
	}
}

// restore restores the cluster from one copy of each shard.
func (c *shardSet) restore(backup [4]shardCopy) {
	for shardID := uint32(1); shardID < 4; shardID++ {
		c.load(shardID, backup[shardID])
		c.must(shardID, &shard.ClusterRestored{ClusterID: [16]byte{1}, Name: "c", Shards: 4, Members: []shard.Node{{RaftID: 1, NodeID: "n1"}}, EpochFloor: 1<<30 + c.serial})
	}
}

// wantIdle checks that the home shard keeps nothing about tasks or keys, in memory or in its checkpoint.
func (c *shardSet) wantIdle() {
	c.t.Helper()
	c.settle()
	c.now += MaxLimitWindowMillis + limitSweepMillis
	c.settle()
	s := &c.shards[limitHome].limits
	if s.keys != nil || s.requests != nil || len(s.due) > 0 {
		c.t.Fatalf("an idle limit has %d keys, %d requests and %d timers", len(s.keys), len(s.requests), len(s.due))
	}
	for key := range c.checkpoint(limitHome).cold.Rows {
		if key[0] == prefixLimitKey || key[0] == prefixLimitRequest {
			c.t.Fatalf("an idle limit has the row %q", key)
		}
	}
}
