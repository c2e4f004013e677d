package task

import (
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

// startDetached gives a workflow an undo for a detached child, which it creates unless child is set.
func (w sharingWorld) startDetached(parent, child shard.TaskID) shard.TaskID {
	w.declareUndo(parent, "ship")
	step := NewStep{Name: "ship", Kind: StepChild, Child: child, Detached: true}
	if child.IsZero() {
		c := w.anyTask(parent)
		step.Task = c.Append(nil)
		child = c.ID
	}
	w.save(parent, step)
	return child
}

func TestOpenDetachedChildIsUndoneByItsLastCaller(t *testing.T) {
	eachSharingWorld(t, func(w sharingWorld) {
		a, b := w.workflow(), w.workflow()
		child := w.startDetached(b, w.startDetached(a, shard.TaskID{}))
		if w.r.IntN(2) == 0 {
			w.cancel(a, b)
		} else {
			w.cancel(b)
			w.want("ship", 0, nil)
			w.cancel(a)
		}
		w.want("ship", 1, map[shard.TaskID]shard.State{a: shard.StateRolledBack, b: shard.StateRolledBack, child: shard.StateReady})
	})
}

func TestOpenDetachedChildIsNotUndoneAgainByALaterCaller(t *testing.T) {
	eachSharingWorld(t, func(w sharingWorld) {
		a, b := w.workflow(), w.workflow()
		child := w.startDetached(a, shard.TaskID{})
		w.cancel(a)
		w.want("ship", 1, nil)
		if w.r.IntN(2) == 0 {
			w.complete(child)
		}
		w.startDetached(b, child)
		w.cancel(b)
		w.want("ship", 1, map[shard.TaskID]shard.State{b: shard.StateRolledBack})
	})
}

func TestOpenDetachedChildStaysForTheOriginalOfAFork(t *testing.T) {
	eachSharingWorld(t, func(w sharingWorld) {
		original := w.workflow()
		w.startDetached(original, shard.TaskID{})
		c := w.newTask(original.Shard(), DefaultRetryPolicy())
		w.do(original, &Fork{Source: original, Task: submitOf(c.ID, c.Spec).Append(nil)})
		w.cancel(c.ID)
		w.want("ship", 0, nil)
		w.cancel(original)
		w.want("ship", 1, nil)
	})
}
