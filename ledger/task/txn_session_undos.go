package task

import (
	"slices"

	"github.com/quorate/quorate/ledger/shard"
)

// CoveredChildren returns the children of a workflow that one of its undo steps undoes or has undone. A session's
// rollback leaves them to the workflow, although they declare no rollback of their own.
func (t *Tasks) CoveredChildren(id shard.TaskID) (children []shard.TaskID, err error) {
	e, err := t.peekEntry(id)
	if e == nil || err != nil {
		return nil, wrapCold(t.shard, err)
	}
	if e.ended == endErased && e.state != shard.StateRolledBack { // its undo steps cannot run
		return nil, nil
	}
	steps, err := t.stepRows.all(e)
	if err != nil {
		return nil, wrapCold(t.shard, err)
	}
	for k, s := range steps { // binding marks the steps, and this is a read
		steps[k] = new(*s)
	}
	slices.SortStableFunc(steps, compareOrder)
	binding := bindUndos(steps, e.state == shard.StateCompleted || e.ended == endFailed)
	for _, s := range steps {
		if s.hasChild() && s.hidden() && s.Undone { // a retry has replaced it
			children = append(children, s.Child)
		}
		call := binding.target[s]
		if call == nil {
			continue
		}
		for _, covered := range call.steps {
			if covered.hasChild() {
				children = append(children, covered.Child)
			}
		}
	}
	return children, nil
}
