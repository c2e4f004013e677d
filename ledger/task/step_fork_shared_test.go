package task

import (
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

// forked returns a workflow that has paid, and its fork.
func (w sharingWorld) forked() (original, fork shard.TaskID) {
	original = w.workflow()
	w.declareUndo(original, "pay")
	w.perform(original, "pay")
	c := w.newTask(original.Shard(), DefaultRetryPolicy())
	from := []string{"", "pay"}[w.r.IntN(2)]
	w.do(original, &Fork{Source: original, Step: from, Task: submitOf(c.ID, c.Spec).Append(nil)})
	return original, c.ID
}

func TestSharedEffectStaysForAFork(t *testing.T) {
	eachSharingWorld(t, func(w sharingWorld) {
		kept, cancelled := w.forked()
		if w.r.IntN(2) == 0 {
			kept, cancelled = cancelled, kept
		}
		w.cancel(cancelled)
		w.want("pay", 0, nil)
		w.cancel(kept)
		w.want("pay", 1, map[shard.TaskID]shard.State{kept: shard.StateRolledBack})
	})
}

func TestSharedEffectStaysForACompletedFork(t *testing.T) {
	eachSharingWorld(t, func(w sharingWorld) {
		original, fork := w.forked()
		w.complete(fork)
		w.cancel(original)
		w.want("pay", 0, map[shard.TaskID]shard.State{original: shard.StateRolledBack, fork: shard.StateCompleted})
	})
}

func TestForkCallsAgainWhatItsOriginalHasGivenUp(t *testing.T) {
	eachSharingWorld(t, func(w sharingWorld) {
		a, b, _ := w.duplicates()
		w.cancel(a)
		w.cancel(b)
		w.want("pay", 1, map[shard.TaskID]shard.State{a: shard.StateRolledBack})
		c := w.newTask(a.Shard(), DefaultRetryPolicy())
		w.do(a, &Fork{Source: a, Task: submitOf(c.ID, c.Spec).Append(nil)})
		if s := w.step(c.ID, "pay"); s.State == StepDone && !s.Unreached {
			w.t.Error("the fork keeps the result of an effect that was undone")
		}
	})
}
