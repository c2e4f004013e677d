package task

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// graph is the reference model of cross-shard task dependencies. It tracks task states and key
// ownership.
type graph struct {
	shards map[uint32]*Tasks
	cold   map[uint32]*ledgertest.MemCold
	index  uint64
	now    int64
	tasks  []*vertex
}

// vertex is a task in the model.
type vertex struct {
	id    shard.TaskID
	key   string
	work  string // compared, with the other fields, when a key is declared twice
	waits []*vertex
	skip  bool
	state shard.State
	gone  bool // evicted
}

func (g *graph) apply(shardID uint32, c shard.Command) shard.Outcome {
	g.index++
	o, _ := g.shards[shardID].Apply(shard.At{Index: g.index, TimeMillis: g.now}, c.Append(nil), nil)
	return o
}

// deliver delivers cross-shard messages until none remain, duplicating some.
func (g *graph) deliver(t *rapid.T) {
	for moved := true; moved; {
		moved = false
		for from := range uint32(2) {
			for _, l := range g.shards[from+1].Outbox(3) {
				c, err := DecodeCommand(l.Command)
				if err != nil {
					t.Fatal(err)
				}
				for range 1 + rapid.IntRange(0, 1).Draw(t, "again") {
					g.apply(l.Shard, c)
				}
				g.apply(from+1, &Ack{Seqs: []uint64{l.Seq}})
				moved = true
			}
		}
	}
}

// restart writes a checkpoint and reads it back.
func (g *graph) restart(t *rapid.T, shard uint32) {
	s := g.shards[shard]
	puts, deletes, meta := s.Freeze()
	g.cold[shard].Write(puts, deletes)
	s.Thaw()
	again := NewTasks(shard, g.cold[shard], func([]byte) {})
	if err := again.Restore(meta); err != nil {
		t.Fatal(err)
	}
	g.shards[shard] = again
}

// settle propagates finished tasks to their dependents.
func (g *graph) settle() {
	for changed := true; changed; {
		changed = false
		for _, v := range g.tasks {
			if v.state != shard.StateSubmitted {
				continue
			}
			lost := slices.ContainsFunc(v.waits, func(w *vertex) bool { return w.gone || w.state.Terminal() && w.state != shard.StateCompleted })
			v.waits = slices.DeleteFunc(v.waits, func(w *vertex) bool { return !w.gone && w.state == shard.StateCompleted })
			switch {
			case lost && v.skip:
				v.state, changed = shard.StateCancelled, true
			case lost:
				v.state, changed = shard.StateFailed, true
			case len(v.waits) == 0:
				v.state, changed = shard.StateReady, true
			}
		}
	}
}

// declare declares a task that depends on some earlier tasks. Its key may already be in use.
func (g *graph) declare(t *rapid.T) {
	v := &vertex{key: rapid.SampledFrom([]string{"", "a", "b", "c"}).Draw(t, "key"), work: rapid.SampledFrom([]string{"1", "2"}).Draw(t, "work"), state: shard.StateSubmitted}
	shardID := uint32(1)
	if v.key == "b" || v.key == "" && rapid.Bool().Draw(t, "shard") {
		shardID = 2
	}
	v.id = shard.NewTaskID(shardID, g.now, uint64(len(g.tasks)+1))
	s := testSpec()
	s.Key, s.Input, s.Retry = v.key, []byte(v.work), RetryPolicy{}
	missing := false
	if len(g.tasks) > 0 && v.key == "" {
		for range rapid.IntRange(0, 3).Draw(t, "waits") {
			w := rapid.SampledFrom(g.tasks).Draw(t, "for")
			v.waits = append(v.waits, w)
			s.After = append(s.After, w.id)
			missing = missing || w.gone && w.id.Shard() == shardID
		}
		v.skip = rapid.Bool().Draw(t, "skip")
	}
	terms := Terms{SkipDependents: v.skip}
	o := g.apply(shardID, &Declare{ID: v.id, RequestHash: DeclareHash(&s, &terms), Spec: s, Terms: terms})
	at := slices.IndexFunc(g.tasks, func(w *vertex) bool { return v.key != "" && w.key == v.key && !w.gone })
	switch {
	case at >= 0 && g.tasks[at].work != v.work:
		if o.Code != shard.KeyReused {
			t.Fatalf("key %s reused for another request: %+v", v.key, o)
		}
	case at >= 0:
		if o.Code != shard.OK || !o.Replayed || o.ID != g.tasks[at].id || o.State != g.tasks[at].state {
			t.Fatalf("key %s again: %+v, want task %s, %s", v.key, o, g.tasks[at].id, g.tasks[at].state)
		}
	case missing:
		if o.Code != shard.DependencyMissing {
			t.Fatalf("dependency on a missing task: %+v", o)
		}
	default:
		if o.Code != shard.OK || o.Replayed {
			t.Fatalf("declared: %+v", o)
		}
		g.tasks = append(g.tasks, v)
	}
}

// end tries to finish a task.
func (g *graph) end(t *rapid.T) {
	v := rapid.SampledFrom(g.tasks).Draw(t, "task")
	want, to := shard.OK, shard.StateCompleted
	var c shard.Command = &Complete{ID: v.id, Agent: "w", Epoch: 1, Result: []byte("1")}
	switch rapid.IntRange(0, 3).Draw(t, "how") {
	case 0:
		c, to = &Fail{ID: v.id, Agent: "w", Epoch: 1}, shard.StateFailed
	case 1:
		c, to = &Cancel{ID: v.id, By: "ann"}, shard.StateCancelled
	}
	_, cancel := c.(*Cancel)
	switch {
	case v.gone:
		want = shard.NotFound
	case cancel && v.state == shard.StateSubmitted, v.state == shard.StateReady:
		defer func() { v.state = to }()
	default:
		want = ^shard.OK // rejected or replayed, depending on the task's state
	}
	before := v.state
	o := g.apply(v.id.Shard(), c)
	if want != ^shard.OK && o.Code != want || want == ^shard.OK && o.Code == shard.OK && !o.Replayed {
		t.Fatalf("%T of a task that is %s (gone %v): %+v", c, before, v.gone, o)
	}
}

func (g *graph) evict(t *rapid.T) {
	v := rapid.SampledFrom(g.tasks).Draw(t, "task")
	g.apply(v.id.Shard(), &EvictSettled{BeforeMillis: g.now + 1, IDs: []shard.TaskID{v.id}})
	v.gone = v.gone || v.state.Terminal()
}

// TestGraphModel compares two shards with the model under random commands and restarts. Cross-shard
// messages may be duplicated but are never lost.
func TestGraphModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := &graph{shards: map[uint32]*Tasks{}, cold: map[uint32]*ledgertest.MemCold{}, now: 1000}
		for shard := range uint32(2) {
			g.cold[shard+1] = ledgertest.NewMemCold()
			g.shards[shard+1] = NewTasks(shard+1, g.cold[shard+1], func([]byte) {})
			if err := g.shards[shard+1].Restore(nil); err != nil {
				t.Fatal(err)
			}
		}
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			g.now++
			switch k := rapid.IntRange(0, 9).Draw(t, "command"); {
			case k < 4 || len(g.tasks) == 0:
				g.declare(t)
			case k < 8:
				g.end(t)
			case k == 8:
				g.evict(t)
			default:
				g.restart(t, 1+uint32(rapid.IntRange(0, 1).Draw(t, "restarted")))
			}
			g.deliver(t)
			g.settle()
			for _, v := range g.tasks {
				now, ok, err := g.shards[v.id.Shard()].Task(v.id)
				if err != nil || ok == v.gone || ok && now.State != v.state {
					t.Fatalf("task %s: %s exists=%v (%v), the model has %s evicted=%v", v.id, now.State, ok, err, v.state, v.gone)
				}
			}
		}
	})
}
