package tasks

import (
	"math"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// A retried parent resubmits its children with the same idempotency keys and relies on their stored
// results. A task is therefore retained while any ancestor is unfinished. An ancestor that finished
// without completing can still be retried, so retention then counts from that ancestor's finish
// time.

const (
	stillNeeded        = math.MaxInt64
	maxCachedAncestors = 1 << 18 // a full cache is cleared between walks
)

// ancestor holds the retention state of a task that has descendants.
type ancestor struct {
	parent      ledger.TaskID
	neededUntil int64 // ledger time until which the task's descendants must be kept, or stillNeeded
}

// ancestry caches ancestors during one round of retention, so that each is read once.
type ancestry struct {
	read  func(ledger.TaskID) ancestor
	cache map[ledger.TaskID]int64
}

// neededUntil returns the time until which the task id, or any of its ancestors, needs its descendants to be
// kept.
func (a *ancestry) neededUntil(id ledger.TaskID) (until int64) {
	if a.cache == nil || len(a.cache) > maxCachedAncestors {
		a.cache = map[ledger.TaskID]int64{}
	}
	var path []ledger.TaskID
	for !id.IsZero() {
		if known, ok := a.cache[id]; ok { // also breaks cycles
			until = known
			break
		}
		x := a.read(id)
		if a.cache[id], path = x.neededUntil, append(path, id); x.neededUntil == stillNeeded {
			break
		}
		id = x.parent
	}
	for i := len(path) - 1; i >= 0; i-- {
		until = max(until, a.cache[path[i]])
		a.cache[path[i]] = until
	}
	return until
}

// newAncestry returns an ancestry that reads from the cluster. An ancestor that cannot be read counts as
// unfinished, and its shard is not read again in this round.
func (n *Tasks) newAncestry() *ancestry {
	failures := map[uint32]error{} // a nil entry means that the local replica, if any, has caught up
	return &ancestry{read: func(id ledger.TaskID) (x ancestor) {
		shard := id.Shard()
		if shard == spec.ControlShard || shard >= n.Shards { // a task of another cluster
			return x
		}
		err, tried := failures[shard]
		if !tried {
			err = n.WaitCaughtUp(n.Ctx, shard)
		}
		if err == nil {
			x, err = n.readAncestor(id)
		}
		if failures[shard] = err; err != nil {
			return ancestor{neededUntil: stillNeeded}
		}
		return x
	}}
}

// readAncestor uses the local replica if it has the task. Only the leader can confirm that a task
// does not exist.
func (n *Tasks) readAncestor(id ledger.TaskID) (x ancestor, err error) {
	t, err := n.readStored(api.WithStale(n.Ctx), id)
	if err != nil {
		t, err = n.readStored(n.Ctx, id)
	}
	switch {
	case err != nil && problem.From(err).Code == "task_not_found":
		return x, nil
	case err != nil:
		return x, err
	case t.CompletedAt == nil:
		x.neededUntil = stillNeeded
	case t.State != ledger.StateCompleted.String() && t.State != ledger.StateRolledBack.String():
		x.neededUntil = t.CompletedAt.UnixMilli()
	}
	if t.ParentTaskID != "" {
		x.parent, err = ledger.ParseTaskID(t.ParentTaskID)
	}
	return x, err
}
