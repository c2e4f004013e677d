package lease

import "github.com/quorate/quorate/ledger"

// ActiveTask is a task that an agent holds through this node.
type ActiveTask struct {
	ID    ledger.TaskID
	Agent string
	Since int64 // ms
}

// HeldBy returns up to limit tasks held by the agents for which the callback returns true.
func (h *Holdings) HeldBy(mine func(agent string) bool, limit int) (list []ActiveTask) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for agent := range h.mu.agents {
		if !mine(agent) {
			continue
		}
		for id, x := range h.leasesOf(agent) {
			if len(list) >= limit {
				return list
			}
			list = append(list, ActiveTask{id, agent, x.since})
		}
	}
	return list
}
