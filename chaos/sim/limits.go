package sim

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/raftstore"
)

// A twelfth of the seeds run only tasks under one concurrency and rate limit, whose home is shard 0. Clients
// also relay the cross-shard messages, in any order and any number of times.

var (
	limitName = task.LimitName{Fleet: "f", Name: "sim"}
	limitRule = task.LimitRule{Running: 3, RunningEach: 2, StartsEach: 3, WindowMillis: 3000}
)

// maxSkewMillis is the largest difference between two nodes' clocks.
const maxSkewMillis = 2000

// letterID identifies a cross-shard message. The zero value is none.
type letterID struct{ shard, seq uint32 }

// limitHistory is what the checker knows about the limit.
type limitHistory struct {
	delivered map[letterID]bool
	holders   [2][]string        // by shard: the key of each task that is ready or running
	starts    map[string][]int64 // by key: when each lease was committed
}

// envelopeBytes is the size of the suffix that makes a command unique: its number and its letterID.
const envelopeBytes = 12

func envelope(cmd []byte, n int, l letterID) []byte {
	be := binary.BigEndian
	return be.AppendUint32(be.AppendUint32(be.AppendUint32(slices.Clone(cmd), uint32(n)), l.shard), l.seq)
}

func openEnvelope(b []byte) ([]byte, letterID) {
	end := len(b)
	return b[:end-envelopeBytes], letterID{binary.BigEndian.Uint32(b[end-8:]), binary.BigEndian.Uint32(b[end-4:])}
}

// limitMachine is a task shard whose commands have envelopes.
type limitMachine struct {
	tasks
	leaky bool // enables PlantSlotFreedEarly
}

// Apply implements raftstore.Machine.
func (m limitMachine) Apply(e raftstore.Entry) [][]byte {
	e.Commands = slices.Clone(e.Commands)
	for i := range e.Commands {
		e.Commands[i], _ = openEnvelope(e.Commands[i])
		c, _ := ledger.DecodeCommand(e.Commands[i]) // the ledger panics if it is invalid
		if use, ok := c.(*task.LimitUse); ok && m.leaky && use.Phase == task.LimitBegun {
			use.Phase = task.LimitOver
			e.Commands[i] = use.Append(nil)
		}
	}
	return m.tasks.Apply(e)
}

func shardOf(r *replica) *task.Tasks { return r.machine.taskShard() }

// limitCommand generates the n-th command for the replica's shard, from the replica's own state.
func (s *sim) limitCommand(r *replica, n int) []byte {
	if from := s.pick(s.rng.IntN(s.shards)); from != nil && s.rng.IntN(3) > 0 {
		letters := slices.DeleteFunc(shardOf(from).Outbox(64), func(l task.Letter) bool {
			return l.Shard != r.shard || s.check.limit.delivered[letterID{from.shard, uint32(l.Seq)}] && !s.chance(8)
		})
		if len(letters) > 0 {
			l := letters[s.rng.IntN(len(letters))]
			return envelope(l.Command, n, letterID{from.shard, uint32(l.Seq)})
		}
	}
	return envelope(s.limitedWork(r, n).Append(nil), n, letterID{})
}

// limitedWork generates a command that is not a cross-shard message.
func (s *sim) limitedWork(r *replica, n int) ledger.Command {
	t := shardOf(r)
	var open, active []task.Brief
	t.Live(func(b task.Brief) bool {
		if open = append(open, b); b.State != ledger.StateSubmitted {
			active = append(active, b)
		}
		return true
	})
	switch choice := s.rng.IntN(12); {
	case choice == 0:
		var ack task.Ack
		for _, l := range t.Outbox(64) {
			if s.check.limit.delivered[letterID{r.shard, uint32(l.Seq)}] {
				ack.Seqs = append(ack.Seqs, l.Seq)
			}
		}
		return &ack
	case choice < 3 && r.shard == 0:
		return []ledger.Command{&task.LimitsDue{}, &task.LimitPut{LimitName: limitName, Rule: limitRule}}[choice-1]
	case choice == 3 && len(open) > 0 && s.chance(4):
		return &task.Cancel{ID: open[s.rng.IntN(len(open))].ID}
	case choice > 4 && len(active) > 0:
		b := active[s.rng.IntN(len(active))]
		if b.State == ledger.StateReady {
			return &task.Lease{ID: b.ID, Agent: "a"}
		}
		return []ledger.Command{&task.Complete{ID: b.ID, Agent: "a", Epoch: b.Epoch}, &task.Fail{ID: b.ID, Agent: "a", Epoch: b.Epoch, Retryable: true},
			&task.Expire{ID: b.ID, Agent: "a", Epoch: b.Epoch}}[s.rng.IntN(3)]
	case len(open) >= 8:
		return &task.LimitsDue{}
	}
	return &task.Declare{ID: ledger.NewTaskID(r.shard, s.millis(), uint64(n)), Terms: task.Terms{Limit: &task.LimitRef{Name: limitName.Name, Key: fmt.Sprint(s.rng.IntN(3))}},
		Spec: task.Spec{Fleet: limitName.Fleet, Action: "sim", Target: "t", LeaseMillis: 1000, Guarantee: ledger.AtLeastOnce, Retry: task.RetryPolicy{MaxRetries: 1}}}
}

// checkLimit checks, when an entry is first applied, that the shards together respect the limit.
func (c *checker) checkLimit(w *checkedMachine, e raftstore.Entry, outcomes [][]byte) {
	h, t := &c.limit, w.taskShard()
	keyOf := func(id ledger.TaskID) string {
		task, _, _ := t.Peek(id) // it has just changed, so it is in memory
		return task.Txn.Terms.Limit.Key
	}
	for i, b := range e.Commands {
		b, letter := openEnvelope(b)
		h.delivered[letter] = true
		cmd, _ := ledger.DecodeCommand(b)
		if o, _ := ledger.DecodeOutcome(outcomes[i]); o.Code == ledger.OK {
			if _, ok := cmd.(*task.Lease); ok {
				c.checkStart(keyOf(o.ID))
			}
		}
	}
	h.holders[w.shard] = nil
	t.Live(func(b task.Brief) bool {
		if b.State != ledger.StateSubmitted {
			h.holders[w.shard] = append(h.holders[w.shard], keyOf(b.ID))
		}
		return true
	})
	all, ofKey := slices.Concat(h.holders[:]...), map[string]uint32{}
	for _, key := range all {
		c.s.checks.Checked(ruleConcurrencyLimit)
		if ofKey[key]++; ofKey[key] > limitRule.RunningEach || len(all) > int(limitRule.Running) {
			c.s.failf("shard %d index %d: the limit is exceeded: tasks with the keys %v hold a slot", w.shard, e.Index, all)
		}
	}
}

func (c *checker) checkStart(key string) {
	times := append(c.limit.starts[key], c.s.millis())
	c.limit.starts[key] = times
	c.s.stats.LimitedStarts++
	if len(times) > int(limitRule.StartsEach) {
		c.s.checks.Checked(ruleRateLimit)
	}
	if n := len(times) - 1 - int(limitRule.StartsEach); n >= 0 && c.s.millis()-times[n] < limitRule.WindowMillis-maxSkewMillis {
		c.s.failf("the rate is exceeded: key %s started at %v", key, times[n:])
	}
}

// checkSlotsAreFreed cancels every task, delivers every message and checks that no slot is left. It changes
// the leaders' state outside the log, so it must run last.
func (s *sim) checkSlotsAreFreed() {
	leader := func(shard uint32) *task.Tasks { return shardOf(s.nodes[s.leader(shard).Leader-1].replicas[shard]) }
	apply := func(shard uint32, cmd []byte) { leader(shard).Apply(ledger.At{}, cmd, nil) }
	now := s.millis() + maxSkewMillis
	for busy := true; busy; {
		// A repeated request for a past round waits for the rate like any other, so time must pass.
		now += limitRule.WindowMillis + 1
		leader(0).Apply(ledger.At{TimeMillis: now}, (&task.LimitsDue{}).Append(nil), nil)
		busy = false
		for shard := range uint32(s.shards) {
			t := leader(shard)
			var open []ledger.TaskID
			t.Live(func(b task.Brief) bool { open = append(open, b.ID); return true })
			for _, id := range open {
				apply(shard, (&task.Cancel{ID: id}).Append(nil))
			}
			for _, l := range t.Outbox(256) {
				apply(l.Shard, l.Command)
				apply(shard, (&task.Ack{Seqs: []uint64{l.Seq}}).Append(nil))
				busy = true
			}
		}
	}
	s.checks.Checked(ruleSlotsFreed)
	if _, u, _ := leader(0).Limit(limitName, ""); u.Running+u.Waiting > 0 {
		s.failf("no task is left, but the limit counts %d running and %d waiting", u.Running, u.Waiting)
	}
}
