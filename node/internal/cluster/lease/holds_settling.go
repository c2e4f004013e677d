package lease

import "github.com/quorate/quorate/ledger"

// SetSettling records whether the outcome of a lease is being committed. The agent has stopped working on the task,
// so its slot is free meanwhile. The lease is still renewed and reported to a new leader.
func (h *Holdings) SetSettling(id ledger.TaskID, agent string, epoch uint64, settling bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	x := h.of(id)
	if x == nil || x.agent != agent || x.epoch != epoch || x.settling == settling {
		return
	}
	x.settling = settling
	if settling {
		x.by.settling++
		h.countCapability(x, -1)
		h.signal(agent)
	} else {
		x.by.settling--
		h.countCapability(x, 1)
	}
}

// Occupied returns the number of an agent's leases that count against its limit.
func (h *Holdings) Occupied(agent string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.occupied(agent)
}

// occupied is like Occupied. Call with the lock held.
func (h *Holdings) occupied(agent string) int {
	if by := h.mu.agents[agent]; by != nil {
		return by.held - by.settling
	}
	return 0
}

// countCapability changes the usage of the limits on a lease's capability. Call with the lock held.
func (h *Holdings) countCapability(x *hold, change int) {
	of := h.mu.byCap[x.agent]
	if of == nil {
		return
	}
	of[x.capability] += change
	if of[x.capability] <= 0 {
		delete(of, x.capability)
	}
	if change < 0 {
		h.mu.uses[x.agent].wake()
	}
}
