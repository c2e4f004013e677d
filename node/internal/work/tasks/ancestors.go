package tasks

import (
	"math"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// A retried parent resubmits its children with the same idempotency keys and relies on their stored
// results. A task is therefore retained while any ancestor or other caller is unfinished. An ancestor that finished
// without completing can still be retried, so retention then counts from that ancestor's finish
// time, and lasts as long as its own if it is a dead letter.
// A task that has continued no longer needs the descendants that had finished by then, unless an ancestor of it does.

const (
	stillNeeded        = math.MaxInt64
	maxCachedAncestors = 1 << 18 // a full cache is cleared between walks
)

// ancestor holds the retention state of a task that has descendants.
type ancestor struct {
	parent      ledger.TaskID
	neededUntil int64 // ledger time until which the task's descendants must be kept, or stillNeeded
	finished    int64 // ledger time, or 0
	continued   int64 // if stillNeeded: the descendants that finished before this time are exempt
}

// ancestry caches ancestors during one round of retention, so that each is read once.
type ancestry struct {
	read  func(ledger.TaskID) ancestor
	cache map[ledger.TaskID]ancestor
}

// neededUntil returns the time until which the task id, or any of its ancestors, needs a descendant that
// finished at the given time.
func (a *ancestry) neededUntil(id ledger.TaskID, finished int64) int64 {
	var need ancestor
	if a.cache == nil || len(a.cache) > maxCachedAncestors {
		a.cache = map[ledger.TaskID]ancestor{}
	}
	var path []ledger.TaskID
	for !id.IsZero() {
		if known, ok := a.cache[id]; ok { // also breaks cycles
			need = known
			break
		}
		x := a.read(id)
		a.cache[id], path = x, append(path, id)
		if x.neededUntil == stillNeeded && x.continued == 0 {
			break
		}
		id = x.parent
	}
	for i := len(path) - 1; i >= 0; i-- {
		x := a.cache[path[i]]
		if x.neededUntil > need.neededUntil || x.neededUntil == need.neededUntil && x.continued < need.continued {
			need = x
		}
		a.cache[path[i]] = need
	}
	if finished < need.continued {
		return 0
	}
	return need.neededUntil
}

// neededByCallers is like neededUntil for the parent of a finished task and for all workflows that share it.
func (a *ancestry) neededByCallers(t *task.Task) int64 {
	until := a.neededUntil(t.Spec.Parent, t.CompletedMillis)
	for _, id := range t.Steps.AllCallers() {
		until = max(until, a.neededUntil(id, t.CompletedMillis))
	}
	return until
}

// mayUndo reports whether an unfinished workflow can still run a completed task's undo steps, which read its step values,
// or shares the task.
func (a *ancestry) mayUndo(t task.Task) bool {
	callers := t.Steps.Callers()
	if t.Steps.Undos > 0 {
		callers = append(callers, t.Spec.Parent)
	}
	return a.anyUnfinished(callers, t.CompletedMillis)
}

// anyUnfinished reports whether one of the callers of a task, or an ancestor of one, is unfinished and still needs it.
func (a *ancestry) anyUnfinished(callers []ledger.TaskID, finished int64) bool {
	return slices.ContainsFunc(callers, func(id ledger.TaskID) bool { return a.neededUntil(id, finished) == stillNeeded })
}

// neededBy returns the task's parent if that may still need a finished task, or else an unfinished workflow that
// shares it, or "".
func (a *ancestry) neededBy(t *api.Task) string {
	finished := t.CompletedAt.UnixMilli()
	parent, _ := ledger.ParseTaskID(t.ParentTaskID) // zero if it has none
	if a.neededUntil(parent, finished) > 0 {
		return t.ParentTaskID
	}
	for _, text := range t.Callers {
		id, _ := ledger.ParseTaskID(text) // this node has rendered it
		if a.neededUntil(id, finished) == stillNeeded {
			return text
		}
	}
	return ""
}

// newAncestry returns an ancestry that reads from the cluster. An ancestor that cannot be read counts as
// unfinished, and its shard is not read again in this round.
func (n *Tasks) newAncestry(p *retentionPolicy) *ancestry {
	failures := map[uint32]error{} // a nil entry means that the local replica, if any, has caught up
	return &ancestry{read: func(id ledger.TaskID) (x ancestor) {
		shard := id.Shard()
		if shard == spec.ControlShard || shard >= n.Shards() { // a task of another cluster
			return x
		}
		err, tried := failures[shard]
		if !tried {
			err = n.WaitCaughtUp(n.Ctx, shard)
		}
		if err == nil {
			x, err = n.readAncestor(id, p)
		}
		if failures[shard] = err; err != nil {
			return ancestor{neededUntil: stillNeeded}
		}
		return x
	}}
}

// readAncestor uses the local replica if it has the task. Only the leader can confirm that a task
// does not exist.
func (n *Tasks) readAncestor(id ledger.TaskID, p *retentionPolicy) (x ancestor, err error) {
	t, err := n.readStored(api.WithStale(n.Ctx), id)
	if err != nil {
		t, err = n.readStored(n.Ctx, id)
	}
	state, _ := ledger.ParseState(t.State) // a node has rendered it
	switch {
	case err != nil && problem.From(err).Code == "task_not_found":
		return x, nil
	case err != nil:
		return x, err
	case t.Action == api.CarrierAction && state == ledger.StateCompleted: // it is about to be deleted
		return x, nil
	case t.Action == api.CarrierAction && n.awaitsOnlyClose(id, state):
	case t.CompletedAt == nil:
		x.neededUntil = stillNeeded
		if t.ContinuedAt != nil {
			x.continued = t.ContinuedAt.UnixMilli()
		}
	case t.DeadLetter, isFailedCopy(state, t.CreatedByStep, t.SubmittedBy):
		x.neededUntil = t.CompletedAt.UnixMilli() + p.deadLetterExtension(t.FleetID)
	case t.UndoCause != "", t.Undos > 0, t.State != ledger.StateCompleted.String() && t.State != ledger.StateRolledBack.String():
		x.neededUntil = t.CompletedAt.UnixMilli()
	}
	if t.CompletedAt != nil {
		x.finished = t.CompletedAt.UnixMilli()
	}
	if t.ParentTaskID != "" {
		x.parent, err = ledger.ParseTaskID(t.ParentTaskID)
	}
	return x, err
}
