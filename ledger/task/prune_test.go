package task

import (
	"bytes"
	"strings"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// A task is trimmed, pruned, erased and forgotten, with restarts at random points. Its key holds until the last step.
func TestKeyOutlivesTrimAndPrune(t *testing.T) {
	large := []byte(`"` + strings.Repeat("secret", 1000) + `"`)
	for seed := range uint64(50) {
		rng, cold := testseed.Rand(seed, 2), ledgertest.NewMemCold()
		s, at := NewTasks(1, cold, func([]byte) {}), shard.At{Term: 1, TimeMillis: 1000}
		restart := func() {
			puts, deletes, meta := s.Freeze()
			cold.Write(puts, deletes)
			if err := s.Restore(meta); err != nil {
				t.Fatal(err)
			}
		}
		apply := func(c shard.Command, replayed bool) {
			t.Helper()
			at.Index, at.TimeMillis = at.Index+1, at.TimeMillis+1
			if o, _ := s.Apply(at, c.Append(nil), nil); o.Code != shard.OK || o.Replayed != replayed {
				t.Fatalf("seed %d: %T: %+v", seed, c, o)
			}
			if rng.IntN(2) == 0 {
				restart()
			}
		}
		absent := func(text string) {
			t.Helper()
			restart()
			for key, row := range cold.Rows {
				if bytes.Contains(row, []byte(text)) {
					t.Fatalf("seed %d: row %x keeps %s", seed, key, text)
				}
			}
		}
		id := shard.NewTaskID(1, 1000, 1)
		spec := Spec{Fleet: "f", Action: "a", Target: "b", Guarantee: shard.AtLeastOnce, Key: "k", Input: large, Context: large[:600], LeaseMillis: 1000}
		repeat := &Submit{ID: shard.NewTaskID(1, 1000, 2), Spec: spec}
		signal := &Signal{ID: id, Name: "go", Key: "once", By: "ann", Value: large}
		list := EvictEffects{BeforeMillis: 2000, Effects: []EvictedEffect{{id, [32]byte([]byte(strings.Repeat("hash", 8)))}}}
		apply(&shard.Format{Version: shard.Format4}, false)
		apply(&Submit{ID: id, Spec: spec}, false)
		apply(&SaveSteps{Claim: Claim{ID: id, Agent: "w", Epoch: 1}, Steps: []NewStep{{Name: "s", Kind: StepValue, Value: large}}}, false)
		apply(signal, false)
		apply((*Trim)(&list), true) // it is unfinished
		apply((*Prune)(&list), true)
		apply(&Complete{ID: id, Agent: "w", Epoch: 1, Result: []byte("7")}, false)

		apply((*Trim)(&list), false)
		apply((*Trim)(&list), true)
		apply(repeat, true)
		apply(signal, true)
		absent("secret")
		if task, _, err := s.Task(id); err != nil || !task.Pruned || string(task.Result) != "7" || task.Steps.Bytes != 0 {
			t.Fatalf("seed %d: %+v, %v", seed, task, err)
		}

		apply((*Prune)(&list), false)
		apply(repeat, true)
		apply(&Erase{ID: id}, false)
		absent("hash")
		apply(repeat, true)
		apply(&ExpireTombstones{BeforeMillis: 2000, IDs: []shard.TaskID{id}}, false)
		apply(repeat, false)
		if x, err := s.EarlyDeletions(); err != nil || x.Pruned != 1 || x.Trimmed != 1 || x.Tombstones != 0 {
			t.Fatalf("seed %d: %+v, %v", seed, x, err)
		}
	}
}

func TestTrimKeepsTheInputOfARollback(t *testing.T) {
	c, input := newLossRun(t, 1), []byte(strings.Repeat("1", minTrimBytes))
	id := c.declare("pay", func(d *Declare) {
		d.Spec.Input = input
		d.Terms.Rollback = Hook{Action: "leaf", Target: "undo"}
	})
	c.drain()
	c.must(id.Shard(), &Trim{c.now + 1, []EvictedEffect{{ID: id}}})
	if task := c.task(id); task.Trimmed == nil || !bytes.Equal(task.Spec.Input, input) {
		t.Errorf("trimmed %v with %d bytes of input, want true and %d", task.Trimmed != nil, len(task.Spec.Input), len(input))
	}
}
