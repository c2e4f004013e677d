package reserve

import (
	"context"
	"maps"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
)

// A workflow lends its locks to its descendants only if it is deadlocked with them: it is suspended, and every call that
// it waits for leads to a task that is queued behind one of its locks. A weaker condition would be unsafe, because
// the cluster cannot tell which branch of a concurrent handler is inside the block. A map counts as one call.
//
// The tasks are in several shards, so their states are no snapshot. A deadlock counts once two rounds have seen the
// same steps. The ledger rejects the loan if the workflow has entered the block since; see task.LendReservation.

// deadlock is a workflow that cannot continue until its descendants get its locks.
type deadlock struct {
	locks     []task.Reservation // held by the workflow's blocks, in all shards
	borrowers []ledger.TaskID
	stepSeqs  map[ledger.TaskID]uint32 // of the suspended tasks in it
}

// lendLoop resolves the deadlocks over reservations in the shards that this node leads.
func (n *Reserve) lendLoop() {
	var suspected map[ledger.TaskID]*deadlock
	n.Every(ownerEvery, func() {
		ctx, cancel := n.WithCallTimeout(n.Ctx)
		defer cancel()
		next := map[ledger.TaskID]*deadlock{}
		for _, id := range n.awaitedHolders(ctx) {
			if earlier := suspected[id]; earlier != nil {
				n.lend(ctx, earlier)
			} else if d := n.findDeadlock(ctx, id); d != nil {
				next[id] = d
			}
		}
		suspected = next
	})
}

// awaitedHolders returns the suspended tasks that hold a reservation for which a descendant is queued.
func (n *Reserve) awaitedHolders(ctx context.Context) (ids []ledger.TaskID) {
	behind := n.queuedBehindBlocks()
	for id, h := range n.queryHolders(ctx, slices.Collect(maps.Keys(behind)), holdersRequest{Family: true}) {
		if h.Suspended && slices.Contains(n.ancestorsOf(ctx, behind[id]), id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// queuedBehindBlocks returns, by holder, the tasks that wait for a block's reservation in the shards that this node leads.
func (n *Reserve) queuedBehindBlocks() map[ledger.TaskID][]ledger.TaskID {
	owned := n.owned.Load()
	if owned == nil || n.FormatOf(spec.ControlShard) < ledger.Format6 {
		return nil
	}
	behind := map[ledger.TaskID][]ledger.TaskID{}
	for id, list := range *owned {
		for _, x := range list {
			m := n.TaskShard(x.ID.Shard())
			if m == nil || x.Block == "" || !x.Held() {
				continue
			}
			m.View(func(t *task.Tasks) {
				if tasks := t.TasksBehind(x.ID); len(tasks) > 0 {
					behind[id] = append(behind[id], tasks...)
				}
			})
		}
	}
	return behind
}

// ancestorsOf returns the tasks whose steps have created the given tasks, directly or through others.
func (n *Reserve) ancestorsOf(ctx context.Context, tasks []ledger.TaskID) []ledger.TaskID {
	found := map[ledger.TaskID]bool{}
	for level := slices.Clone(tasks); len(level) > 0; {
		holders := n.queryHolders(ctx, level, holdersRequest{Family: true})
		level = nil
		for _, h := range holders {
			if !h.Parent.IsZero() && !found[h.Parent] {
				found[h.Parent] = true
				level = append(level, h.Parent)
			}
		}
	}
	return slices.Collect(maps.Keys(found))
}

// findDeadlock returns nil if the workflow can continue without lending, or if a shard does not respond.
func (n *Reserve) findDeadlock(ctx context.Context, id ledger.TaskID) *deadlock {
	q, err := n.parseFilter(&api.ReservationFilter{TaskID: id.String()})
	if err != nil {
		return nil
	}
	locks, _, err := n.list(ctx, q)
	locks = slices.DeleteFunc(locks, func(x task.Reservation) bool { return x.Block == "" || !x.Held() })
	if err != nil {
		return nil
	}
	queued := map[ledger.TaskID]bool{}
	var entered uint32
	for _, x := range locks {
		a, err := n.inspect(ctx, x.ID)
		if err != nil {
			return nil
		}
		for _, task := range a.Behind {
			queued[task] = true
			entered = max(entered, x.StepSeq)
		}
	}
	ancestors := n.ancestorsOf(ctx, slices.Collect(maps.Keys(queued)))
	g := waitGraph{queued: queued, unvisited: n.queryHolders(ctx, ancestors, holdersRequest{Calls: true}), stepSeqs: map[ledger.TaskID]uint32{}}
	borrowers := g.borrowersOf(id, entered)
	if len(borrowers) == 0 {
		return nil
	}
	return &deadlock{locks: locks, borrowers: borrowers[:min(len(borrowers), task.MaxBorrowers)], stepSeqs: g.stepSeqs}
}

// waitGraph has the tasks that are queued behind a workflow's locks, and their ancestors.
type waitGraph struct {
	queued    map[ledger.TaskID]bool
	unvisited map[ledger.TaskID]holder
	stepSeqs  map[ledger.TaskID]uint32 // of the visited ancestors
}

// borrowersOf returns the queued descendants that keep a task from continuing, or nil if one of its calls can finish.
// Calls from before the step change entered probably belong to a branch outside the block, so they come last.
func (g *waitGraph) borrowersOf(id ledger.TaskID, entered uint32) []ledger.TaskID {
	h := g.unvisited[id]
	delete(g.unvisited, id) // tasks that find each other by key can form a cycle
	var inside, earlier []ledger.TaskID
	for _, call := range h.Calls {
		var found []ledger.TaskID
		for _, child := range call.Children {
			if g.queued[child] {
				found = append(found, child)
			} else {
				found = append(found, g.borrowersOf(child, 0)...)
			}
		}
		switch {
		case len(found) == 0:
			return nil
		case call.First > entered:
			inside = append(inside, found...)
		default:
			earlier = append(earlier, found...)
		}
		g.stepSeqs[id] = h.StepSeq
	}
	if len(inside) == 0 {
		return earlier
	}
	return inside
}

// lend offers all locks of a workflow, so that a child can nest them as the workflow does. The next rounds repair a failure.
func (n *Reserve) lend(ctx context.Context, d *deadlock) {
	var shards []uint32
	for _, x := range d.locks {
		shards = append(shards, x.ID.Shard())
	}
	slices.Sort(shards)
	asOf, err := n.CurrentCutoff(ctx, slices.Compact(shards)) // before the workflow is seen suspended
	if err != nil {
		return
	}
	now := n.queryHolders(ctx, slices.Collect(maps.Keys(d.stepSeqs)), holdersRequest{Family: true})
	for task, seq := range d.stepSeqs {
		if h := now[task]; !h.Suspended || h.StepSeq != seq {
			return
		}
	}
	var cmds []ledger.Command
	for _, x := range d.locks {
		cmds = append(cmds, &task.LendReservation{ID: x.ID, AsOf: asOf[x.ID.Shard()], Tasks: d.borrowers})
	}
	n.Decide(ctx, cmds, func(i int) uint32 { return d.locks[i].ID.Shard() }, func(int, route.CommandResult) {})
}

// inspect reads a reservation as the ledger stores it.
func (n *Reserve) inspect(ctx context.Context, id ledger.TaskID) (getResponse, error) {
	q := getRequest{Shard: id.Shard(), ID: id, Internals: true}
	return route.OnLeader(ctx, n.Router, q.Shard, route.MethodReservation, q, n.readLocal)
}

// describeFamily sets the fields of a holder that concern its parent and its children.
func (n *Reserve) describeFamily(m *route.TaskMachine, q *holdersRequest, t *task.Task, h *holder) (err error) {
	h.MarksBlocks = t.Steps.Owned && t.Spec.Retry.IsDefault() && n.FormatOf(q.Shard) >= ledger.Format6
	h.OpenBlocks = t.Steps.OpenBlocks()
	h.Suspended = q.Family && t.Steps.Need > 0 && t.State == ledger.StateSubmitted
	if q.Family && t.Steps.Owned {
		h.Parent = t.Spec.Parent
	}
	if q.Calls {
		m.View(func(tasks *task.Tasks) { h.Calls, err = tasks.AwaitedCalls(t.ID) })
	}
	return err
}
