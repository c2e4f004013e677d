package lease

import (
	"github.com/quorate/quorate/ledger"
)

// Bounds of renewing for agents.
const (
	MinRenewMillis = 20   // a tiny lease is not renewed in a loop
	MaxRenewals    = 4096 // in one call
)

// Renewed notes a renewal, if the task is still held.
func (h *Holdings) Renewed(id ledger.TaskID, agent string, epoch uint64, leaseMillis, nowMillis int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if x := h.of(id); x != nil && x.epoch == epoch && x.agent == agent {
		x.leaseMillis, x.renewAt = leaseMillis, nowMillis+max(leaseMillis/renewParts, MinRenewMillis)
	}
}

// RenewNow makes all leases due for renewal.
func (h *Holdings) RenewNow() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, x := range h.mu.byTask.all() {
		x.renewAt = 0
	}
}

// Yield forgets a task if agent holds it at epoch, and says whether it did.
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

// Leased are the agents with a lease that has not ended, as far as is known here.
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
