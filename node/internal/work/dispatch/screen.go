package dispatch

import (
	"context"
	"slices"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/sched"
)

// screen applies the current rules to the queued tasks whose leases exist only in memory, and returns the
// handles that the agent may lease. commitLeases does the same for all other tasks. A stopped task leaves the
// queue for a while, so it cannot make a lease call spin if its cancellation or hold is lost.
func (d *Dispatcher) screen(table *lease.Table, hs []sched.Handle, agent string, now int64) []sched.Handle {
	if !d.rules.Active() {
		return hs
	}
	return slices.DeleteFunc(hs, func(h sched.Handle) bool {
		b, _ := table.QueuedTask(h)
		if b.ID.IsZero() || b.Logged || !b.Approved && !d.rules.Governs(b.Fleet) {
			return false
		}
		cmds, stop, _ := d.rules.BeforeLease(b.ID, agent)
		if stop {
			table.Defer(h, now+lease.ProposeAgainMs/4)
		}
		if len(cmds) > 0 {
			d.router.Propose(b.ID.Shard(), cmds)
		}
		return stop
	})
}

// screenSteal removes the tasks that the current rules stop from a request to move leases.
func (d *Dispatcher) screenSteal(q *lease.MoveRequest) {
	q.Tasks = slices.DeleteFunc(slices.Clone(q.Tasks), func(g lease.WireGrant) bool { return d.rules.BeforeTransfer(g.ID) != nil })
}

// withoutOwnApprovals returns to their shards the leases of tasks that the caller itself approved.
func (d *Dispatcher) withoutOwnApprovals(ctx context.Context, agent string, leases []api.Lease) []api.Lease {
	if len(leases) == 0 {
		return leases
	}
	if c := api.CallerOf(ctx); !rules.ActsAndApproves(&c) {
		return leases
	}
	ctx = context.WithoutCancel(ctx) // the call's wait may be over
	return slices.DeleteFunc(leases, func(l api.Lease) bool {
		if d.tasks.CheckSeparation(ctx, l.TaskID) == nil {
			return false
		}
		if id, err := d.router.TaskID(l.TaskID); err == nil {
			d.rules.Bar(ctx, id, agent)
		}
		d.returnLeases(agent, []api.Lease{l})
		return true
	})
}
