package tasks

import (
	"testing"

	"github.com/quorate/quorate/ledger"
)

func TestEachAncestorIsReadOnce(t *testing.T) {
	const depth = 10_000
	id := func(i int64) ledger.TaskID { return ledger.NewTaskID(1, i, 1) }
	for name, root := range map[string]ancestor{"open": {neededUntil: stillNeeded}, "failed": {neededUntil: 7}, "cycle": {parent: id(depth)}} {
		reads := 0
		a := ancestry{read: func(x ledger.TaskID) ancestor {
			if reads++; x == id(1) {
				return root
			}
			return ancestor{parent: id(x.Millis() - 1)}
		}}
		for i := int64(depth); i > 0; i-- {
			if got := a.neededUntil(id(i), 1); got != root.neededUntil {
				t.Fatalf("%s: task %d is needed until %d", name, i, got)
			}
		}
		if reads != depth {
			t.Errorf("%s: %d reads for %d tasks", name, reads, depth)
		}
	}
}

func TestOnlyAnUnfinishedWorkflowMayUndoAChild(t *testing.T) {
	for _, until := range []int64{0, 7, stillNeeded} {
		a := ancestry{read: func(ledger.TaskID) ancestor { return ancestor{neededUntil: until} }}
		child := ledger.Task{Spec: ledger.Spec{Parent: ledger.NewTaskID(1, 1, 1)}}
		if a.mayUndo(child) {
			t.Errorf("needed until %d: a child without undo steps is kept", until)
		}
		child.Steps.Undos = 1
		if got, want := a.mayUndo(child), until == stillNeeded; got != want {
			t.Errorf("needed until %d: got %v, want %v", until, got, want)
		}
	}
}
