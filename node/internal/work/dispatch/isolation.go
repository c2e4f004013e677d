package dispatch

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/sched"
)

// A crash must be charged to the task that causes it. The ledger counts a task's crashes, and lease.Holdings decides
// when an isolated task may start. This file makes lease calls follow those decisions, and makes a crash countable if
// it also ends the node.

// isolationPoll is how often a lease call checks whether an isolated task's turn has come or ended.
const isolationPoll = 100 * time.Millisecond

// isolatedRequest asks a shard leader for a task that the agent's node has refused earlier.
type isolatedRequest struct {
	ID    ledger.TaskID `json:"id"`
	Agent string        `json:"agent"`
	Node  uint64        `json:"node"`
	Caps  []string      `json:"caps"`
}

// leaseInTurn is leaseOnce under the rules of isolation. It may return no task before ctx ends.
func (d *Dispatcher) leaseInTurn(ctx context.Context, s *agentSlot, w *sched.Worker, caps []string, room int, wait bool, only *Selection) []api.Lease {
	turn := d.holds.NextIsolated(s.agent, d.router.NowMillis())
	if turn.Shared {
		d.syncIsolation(s.agent)
		turn = d.holds.NextIsolated(s.agent, d.router.NowMillis())
	}
	for ; ; turn = d.holds.NextIsolated(s.agent, d.router.NowMillis()) {
		if turn.Yields {
			if leases := d.leaseAbove(ctx, s, w, caps, room, turn.Above, only); len(leases) > 0 {
				return leases
			}
		}
		if turn.Task.IsZero() {
			break
		}
		if !d.holds.ClaimTurn(s.agent, turn.Task) {
			continue
		}
		q := isolatedRequest{ID: turn.Task, Agent: s.agent, Node: d.router.ID.RaftID, Caps: caps}
		got, err := route.OnLeader(context.WithoutCancel(ctx), d.router, q.ID.Shard(), route.MethodLeaseIsolated, q, d.leaseIsolatedHere)
		if err != nil { // the task returns to its queue
			return nil
		}
		if kept := only.keep(grantsOf(got)); len(kept) > 0 {
			return d.bodies(ctx, s.agent, kept)
		}
	}
	if turn.Blocked {
		if wait {
			route.Sleep(ctx, isolationPoll)
		}
		return s.takeDelivery(room) // these leases were admitted
	}
	if turn.Pending {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, isolationPoll)
		defer cancel()
	}
	return d.leaseOnce(ctx, s, w, caps, room, wait, only)
}

// leaseAbove leases queued tasks whose priority is higher than the given one, without waiting for new ones.
func (d *Dispatcher) leaseAbove(ctx context.Context, s *agentSlot, w *sched.Worker, caps []string, room int, priority task.Priority, only *Selection) []api.Lease {
	var got []lease.Grant
	turns := keptTurns{plansLeft: maxTurnPlans}
	for plans := 0; plans < maxPlans && len(got) == 0; plans++ { // a plan may only discard stale handles
		list := d.Depths.sources(s.remoteLanes(nil, caps, d.router.ID.RaftID, 0), caps, 0)
		list = slices.DeleteFunc(d.localSources(list, s.agent, w, caps), func(x sched.Source) bool {
			return x.Band <= sched.Band(priority) || !sched.Matches(caps, x.Capability)
		})
		if len(list) == 0 {
			return nil
		}
		got = d.takePlanned(s, w, caps, queueLimit(ctx, room), list, &turns)
	}
	got = only.keep(got)
	if len(got) == 0 {
		return nil
	}
	for i := range got {
		got[i].Priority = priority + 1 // a near deadline may have raised the task above its own priority
	}
	return d.bodies(ctx, s.agent, got)
}

// leaseIsolatedHere runs on the shard leader. It returns no lease if another agent has taken the task.
func (d *Dispatcher) leaseIsolatedHere(_ context.Context, q isolatedRequest) ([]lease.WireGrant, error) {
	table := d.router.LeaseTable(q.ID.Shard())
	if table == nil || table.LeaderTerm() == 0 {
		return nil, problem.ErrNotLeader
	}
	h, ok := table.DequeueIsolated(q.ID, q.Caps)
	if !ok {
		return nil, nil
	}
	got := d.leaseRemote(nil, []sched.Handle{h}, q.Agent, q.Node, candidateScope{})
	d.announceShards(got)
	return got, nil
}

// inherited reports whether this node has granted a task from before its term.
func (d *Dispatcher) inherited(g lease.Grant) bool {
	table := d.router.LeaseTable(g.ID.Shard())
	return table != nil && table.Inherited(g.ID)
}

// pinAfterCrash writes the leases of tasks from before a possible crash of their leader to the log, before the agent gets
// them. One of these tasks may end this process sooner than a lease is pinned, and would then never use an attempt.
//
// A node without peers knows whether it has crashed. A node with peers cannot tell why a term has changed, but they
// count the crash of any agent that does not run in the leader's own process.
func (d *Dispatcher) pinAfterCrash(agent string, got []lease.Grant) {
	crashed := d.Crashed.Load()
	embedded := d.IsEmbedded != nil && d.IsEmbedded(agent)
	if !crashed && (!embedded || !slices.ContainsFunc(got, d.inherited)) {
		return
	}
	hasPeers := len(d.router.Others()) > 0
	if hasPeers {
		d.Crashed.Store(false)
	}
	if hasPeers && !embedded || !hasPeers && !crashed {
		return
	}
	d.commitPinsOf(got, func(table *lease.Table, id ledger.TaskID) *task.Pin {
		return table.PinIfInherited(id, agent, hasPeers, d.router.NowMillis())
	})
}

// commitPinsOf commits the pins that pinOf returns for leases of the shards that this node leads.
func (d *Dispatcher) commitPinsOf(got []lease.Grant, pinOf func(*lease.Table, ledger.TaskID) *task.Pin) {
	byShard := map[uint32][]ledger.Command{}
	for _, g := range got {
		if table := d.router.LeaseTable(g.ID.Shard()); table != nil {
			if pin := pinOf(table, g.ID); pin != nil {
				byShard[g.ID.Shard()] = append(byShard[g.ID.Shard()], pin)
			}
		}
	}
	for shard, pins := range byShard {
		ctx, cancel := d.router.WithPeerTimeout(d.router.Ctx, commitWait)
		_, _ = d.router.CommitPins(ctx, shard, pins) // the tasks run anyway, because a full disk must not stop them
		cancel()
	}
}
