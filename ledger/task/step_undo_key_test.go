package task

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// undoKeys returns the keys of all undo tasks, by the name of the step that they undo.
func (w sharingWorld) undoKeys() map[string]string {
	keys := map[string]string{}
	for _, x := range append(w.allTasks(1), w.allTasks(2)...) {
		if name, found := strings.CutPrefix(x.Spec.Action, "undo-"); found {
			keys[name] = x.Spec.Key
		}
	}
	return keys
}

// Each order is a history that could follow the same backup.
func TestUndoKeyDoesNotDependOnTheLastCaller(t *testing.T) {
	t.Run("effect", func(t *testing.T) { compareUndoKeys(t, "pay") })
	t.Run("map", func(t *testing.T) { compareUndoKeys(t, "pay/0", "pay/1", "pay/2") })
}

func compareUndoKeys(t *testing.T, steps ...string) {
	for seed := range uint64(20) {
		var want string
		for _, order := range []string{"no duplicate", "creator last", "duplicate last", "at once"} {
			w := sharingWorld{newOutageWorld(t, seed), map[string]int{}}
			creator, duplicate := w.workflow(), w.workflow()
			w.declareUndo(creator, "pay")
			if order != "no duplicate" {
				w.declareUndo(duplicate, "pay")
			}
			effects := map[shard.TaskID]shard.State{}
			for _, step := range steps {
				effect := w.perform(creator, step)
				effects[effect] = shard.StateRolledBack
				if order != "no duplicate" {
					w.join(duplicate, step, effect)
				}
			}
			switch order {
			case "no duplicate":
				w.cancel(creator)
				want = w.undoKeys()["pay"]
			case "creator last":
				w.cancel(duplicate)
				w.cancel(creator)
			case "duplicate last":
				w.cancel(creator)
				w.cancel(duplicate)
			case "at once":
				w.cancel(duplicate, creator)
			}
			w.want("pay", 1, effects)
			if got := w.undoKeys()["pay"]; got != want {
				t.Fatalf("seed %d, %s: the undo has the key %q, want %q", seed, order, got, want)
			}
			w.replay()
		}
	}
}

func (w sharingWorld) adoptFormat9() {
	w.apply(1, &shard.Format{Version: shard.Format9})
	w.apply(2, &shard.Format{Version: shard.Format9})
}

func TestUndoOfOneEffectTakesItsKeyFromTheEffect(t *testing.T) {
	for _, history := range []string{"alone", "creator last", "duplicate last", "creator evicted", "effect evicted"} {
		t.Run(history, func(t *testing.T) {
			eachSharingWorld(t, func(w sharingWorld) {
				w.adoptFormat9()
				creator, duplicate := w.workflow(), w.workflow()
				w.declareUndo(creator, "pay")
				effect := w.perform(creator, "pay")
				spec := w.get(effect).Spec
				want := fmt.Sprintf("undo-%x", wire.KeyHash([]byte(spec.Fleet), []byte(spec.Key)))
				if history != "alone" {
					w.declareUndo(duplicate, "pay")
					w.join(duplicate, "pay", effect)
				}
				if history == "creator last" {
					w.cancel(duplicate)
				}
				w.cancel(creator)
				switch history {
				case "creator evicted":
					w.do(creator, &EvictSettled{BeforeMillis: w.now + 1, IDs: []shard.TaskID{creator}})
				case "effect evicted":
					w.do(effect, &EvictEffects{BeforeMillis: w.now + 1, Effects: []EvictedEffect{{ID: effect}}})
				}
				w.cancel(duplicate)
				if got := w.undoKeys()["pay"]; got != want {
					w.t.Errorf("the undo has the key %q, want %q", got, want)
				}
			})
		})
	}
}

// A lost history can have run the undo of such a workflow before it adopted format 9.
func TestWorkflowFromBeforeFormat9KeepsItsUndoKey(t *testing.T) {
	for _, shared := range []bool{false, true} {
		eachSharingWorld(t, func(w sharingWorld) {
			creator := w.workflow()
			w.adoptFormat9()
			w.declareUndo(creator, "pay")
			effect := w.perform(creator, "pay")
			duplicate := w.workflow()
			if shared {
				w.declareUndo(duplicate, "pay")
				w.join(duplicate, "pay", effect)
			}
			w.cancel(creator)
			w.cancel(duplicate)
			if got, want := w.undoKeys()["pay"], "undo-"+creator.String(); !strings.HasPrefix(got, want) {
				w.t.Errorf("shared: %t: the undo has the key %q, want the prefix %q", shared, got, want)
			}
		})
	}
}

// A message has the ID of its run, so a lost history can have run it under the format that accepted it.
func TestKeyedRunHasTheFormatOfItsMessage(t *testing.T) {
	w := newKeyWorld(t, 1)
	w.apply(1, &shard.Format{Version: shard.Format8})
	w.send("running", "queued")
	w.apply(1, &shard.Format{Version: shard.Format9})
	w.send("new")
	for run, want := range []bool{false, false, true} {
		w.checkpoint(1)
		if _, e := w.shards[1].find(w.open().ID); e.flags&flagFormat9 != 0 != want {
			t.Errorf("run %d counts as created under format 9: %t, want %t", run, !want, want)
		}
		w.complete("1")
	}
}

func TestUndosOfDifferentWorkHaveDifferentKeys(t *testing.T) {
	t.Run("format 6", func(t *testing.T) { compareKeysOfDifferentWork(t, func(sharingWorld) {}) })
	t.Run("format 9", func(t *testing.T) { compareKeysOfDifferentWork(t, sharingWorld.adoptFormat9) })
}

func compareKeysOfDifferentWork(t *testing.T, upgrade func(sharingWorld)) {
	eachSharingWorld(t, func(w sharingWorld) {
		upgrade(w)
		creator, other := w.workflow(), w.workflow()
		w.declareUndo(other, "own")
		w.declareUndo(creator, "pay")
		w.declareUndo(other, "pay")
		w.join(other, "pay", w.perform(creator, "pay"))
		w.declareUndo(creator, "all")
		for item, name := range []string{"left", "right"} {
			w.declareUndo(other, name)
			w.join(other, name, w.perform(creator, []string{"all/0", "all/1"}[item]))
		}
		w.cancel(creator)
		w.cancel(other)
		distinct := map[string]bool{}
		for _, key := range w.undoKeys() {
			distinct[key] = true
		}
		if len(distinct) != 4 {
			w.t.Errorf("got the keys %v, want 4 different ones", w.undoKeys())
		}
	})
}

func TestLendingKeysReadsTheCreatorsStepsOnce(t *testing.T) {
	const calls = 50
	w := sharingWorld{newOutageWorld(t, 1), map[string]int{}}
	creator := w.workflow()
	effects := map[string]shard.TaskID{}
	for i := range calls {
		name := fmt.Sprint("pay", i)
		w.declareUndo(creator, name)
		effects[name] = w.perform(creator, name)
	}
	w.cancel(creator)
	want := w.undoKeys()
	tasks := w.shards[creator.Shard()]
	_, e := tasks.find(creator)
	for name, effect := range effects {
		var got string
		allocations := testing.AllocsPerRun(1, func() { got = tasks.undoKeysOfChild(e, effect) })
		if !strings.HasSuffix(got, "="+want[name]) || allocations >= calls {
			t.Fatalf("%s: key %q with %v allocations, want %q with fewer than one per call", name, got, allocations, want[name])
		}
	}
	tasks.evictSteps(e)
	for name, effect := range effects {
		if mustRead(tasks.readRow(undoKeyRow(e, effect))) != nil {
			t.Fatalf("the key of %s outlasts its step", name)
		}
	}
}
