package agents

import (
	"slices"

	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/sched"
)

// filterRetries returns the handles that the agent may lease. For tasks that this agent has already failed,
// it looks for another agent instead.
func (n *Agents) filterRetries(d *lease.Table, handles []sched.Handle, agent string, nowMillis int64) []sched.Handle {
	if d.Retried.Load() == 0 {
		return handles
	}
	handles, past := d.SplitRetries(handles, agent, nowMillis)
	return n.findOthers(past, handles)
}

// findOthers offers other agents the retries that were withheld from one agent. If a retry finds no taker and
// cannot wait, it is appended to the slice mine, which findOthers returns.
func (n *Agents) findOthers(list []lease.WithheldRetry, mine []sched.Handle) []sched.Handle {
	for _, p := range list {
		may := func(agent string) bool { return !slices.Contains(p.Without, agent) }
		if class, err := n.classOf(&p.Ready); err == nil && n.Sched.Offer(p.Handle, class, may) {
			continue
		}
		if agent, node := n.takeBestRemote(p.Capability, p.Without, lease.AnyScore); node != 0 {
			n.Background(func() { n.assignRemote(p.Handle, agent, node, "") })
			continue
		}
		if !p.Later {
			mine = append(mine, p.Handle)
			continue
		}
		n.RemoteIdle.retries.Add(p)
		route.Wake(n.Backlog) // notifies the peers
	}
	return mine
}
