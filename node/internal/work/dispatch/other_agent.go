package dispatch

// A retry avoids the agents that have failed its task, and no task goes to one of its approvers. Such a task is offered
// to the other agents that wait in the local scheduler, and a search (routing.go) finds those on other nodes.

import (
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/sched"
)

// filterRetries returns the handles that the agent may lease. For tasks that this agent has already failed,
// it looks for another agent instead.
func (d *Dispatcher) filterRetries(table *lease.Table, handles []sched.Handle, agent string, nowMillis int64) []sched.Handle {
	if table.Retried.Load() == 0 {
		return handles
	}
	handles, past := table.SplitRetries(handles, agent, nowMillis)
	return d.findOthers(past, handles)
}

// findOthers offers other agents the retries that were withheld from one agent. If a retry finds no taker and
// cannot wait, it is appended to the slice mine, which findOthers returns.
func (d *Dispatcher) findOthers(list []lease.WithheldRetry, mine []sched.Handle) []sched.Handle {
	for _, p := range list {
		may := func(agent string) bool { return !slices.Contains(p.Without, agent) }
		if class, err := d.classOf(&p.Ready); err == nil && d.router.Sched.Offer(p.Handle, class, may) {
			continue
		}
		if !p.Later {
			mine = append(mine, p.Handle)
			continue
		}
		d.withheld.Add(p)
		route.Wake(d.router.Backlog) // notifies the peers
	}
	return mine
}

// takeRetries dequeues the retries that were withheld from other agents. They have already reached the front of their
// queue, so they wait only if one of the rivals has a higher priority in the same fleet.
func (d *Dispatcher) takeRetries(agent string, caps []string, room int, rivals []sched.Source) []sched.Handle {
	return d.withheld.Take(agent, room, func(r lease.Ready) bool {
		return sched.Matches(caps, r.Capability) && !slices.ContainsFunc(rivals, func(x sched.Source) bool { return x.Band > r.Band && x.Fleet == r.Fleet })
	})
}

// reassign finds another agent for a task that was about to be leased to an approver. If none is idle, the task is
// requeued after a delay.
func (d *Dispatcher) reassign(id ledger.TaskID, approver string) {
	table := d.router.LeaseTable(id.Shard())
	if table == nil {
		return
	}
	r, ok := table.Refused(id)
	if !ok {
		return
	}
	approvers := d.rules.ApproversOf(id)
	if class, err := d.classOf(&r); err == nil && d.router.Sched.Offer(r.Handle, class, func(w string) bool { return !rules.Among(approvers, w) }) {
		return
	}
	d.router.Background(func() {
		if s, passed := d.planSearchFor(r.Handle, approver, approvers); !passed && !d.reroute(s) {
			table.Defer(r.Handle, d.router.NowMillis()+lease.ProposeAgainMs/4)
		}
	})
}
