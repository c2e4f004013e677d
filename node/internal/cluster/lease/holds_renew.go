package lease

import (
	"github.com/quorate/quorate/ledger"
)

// Limits of automatic lease renewal.
const (
	MinRenewMillis = 20   // prevents a busy loop on very short leases
	MaxRenewals    = 4096 // per request
	// OverdueMillis is how long after its last known expiry a lease is checked with the shard leader.
	OverdueMillis = 5_000
)

// Renewed records a renewal, if the task is still held.
func (h *Holdings) Renewed(q *RenewRequest, leaseMillis, nowMillis int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if x := h.of(q.ID); x != nil && x.epoch == q.Epoch && x.agent == q.Agent {
		x.leaseMillis, x.renewAt = leaseMillis, nowMillis+max(leaseMillis/renewParts, MinRenewMillis)
		x.checkAt = nowMillis + leaseMillis + OverdueMillis
		x.startOpen = x.startOpen && !q.Start
	}
}

// Start is like [Holdings.Begin] for a start that the leader does not confirm. The next renewal repeats it. Start
// returns false if the agent does not hold the lease through this node.
func (h *Holdings) Start(id ledger.TaskID, agent string, epoch uint64) bool {
	h.mu.Lock()
	x := h.of(id)
	held := x != nil && x.epoch == epoch && x.agent == agent
	if held {
		x.startOpen = true
	}
	h.mu.Unlock()
	if held {
		h.Begin(id, epoch)
	}
	return held
}

// Overdue returns the leases that are due for a check with their leader, including all in shards that are not
// hosted on this node, and schedules their next check. It leaves out
// the connected agents, whose leases this node renews.
func (h *Holdings) Overdue(connected map[string]struct{}, hosted func(shard uint32) bool, nowMillis int64) (list []Report) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id, x := range h.mu.byTask.all() {
		if x.checkAt > nowMillis && hosted(id.Shard()) {
			continue
		}
		if _, ok := connected[x.agent]; !ok || x.abandoned {
			list = append(list, Report{ID: id, Agent: x.agent, Epoch: x.epoch})
			x.checkAt = nowMillis + x.leaseMillis + OverdueMillis
		}
	}
	return list
}

// Recheck makes the leases in a shard due for a renewal or a check, and reports whether there are any.
func (h *Holdings) Recheck(shard uint32) (found bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id, x := range h.mu.byTask.all() {
		if id.Shard() == shard {
			x.renewAt, x.checkAt = 0, 0
			found = true
		}
	}
	return found
}

// RenewNow makes all leases due for renewal.
func (h *Holdings) RenewNow() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, x := range h.mu.byTask.all() {
		x.renewAt = 0
	}
}

// StopRenewing leaves the renewals of a lease to its agent, so that the lease expires if the agent has given it up.
func (h *Holdings) StopRenewing(id ledger.TaskID, agent string, epoch uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if x := h.of(id); x != nil && x.agent == agent && x.epoch == epoch {
		x.abandoned = true
	}
}

// Yield removes a lease if the agent holds it with the given epoch, and reports whether it did.
func (h *Holdings) Yield(id ledger.TaskID, agent string, epoch uint64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	x := h.of(id)
	if x == nil || x.agent != agent || x.epoch != epoch {
		return false
	}
	h.forget(id, x)
	return true
}

// Leased returns the agents that have an unexpired lease, according to local state.
func (h *Holdings) Leased(nowMillis int64) (agents []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for agent, by := range h.mu.agents {
		if by.held > 0 && by.until > nowMillis {
			agents = append(agents, agent)
		}
	}
	return agents
}
