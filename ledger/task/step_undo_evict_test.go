package task

import (
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

// Between a child's verdict and the request to undo it, an eviction would delete its undo steps unnoticed.
func TestClaimedChildKeepsItsUndoSteps(t *testing.T) {
	eachSharingWorld(t, func(w sharingWorld) {
		var parent, child shard.TaskID
		for parent.Shard() == child.Shard() {
			parent = w.workflow()
			child = w.start(parent, "order")
		}
		w.declareUndo(child, "pay")
		effect := w.perform(child, "pay")
		w.complete(child)
		w.apply(parent.Shard(), &Cancel{ID: parent})
		for w.get(child).Steps.Recovery.sharing.undoer.IsZero() {
			w.deliver(false)
		}
		eviction := EvictEffects{BeforeMillis: w.now + 1, Effects: []EvictedEffect{{ID: child}}}
		w.apply(child.Shard(), &eviction)
		w.apply(child.Shard(), (*Prune)(&eviction))
		w.runUndos()
		w.want("pay", 1, map[shard.TaskID]shard.State{parent: shard.StateRolledBack, effect: shard.StateRolledBack})
	})
}
