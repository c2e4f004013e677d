package task

import (
	"fmt"
	"strings"
	"testing"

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

func TestUndosOfDifferentWorkHaveDifferentKeys(t *testing.T) {
	eachSharingWorld(t, func(w sharingWorld) {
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
