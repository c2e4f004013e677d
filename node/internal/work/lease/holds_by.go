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
	left := 0
	agents := map[string]bool{}
	for id, by := range h.mu.agents {
		if by.held > 0 && mine(id) {
			agents[id] = true
			left += by.held
		}
	}
	if left = min(left, limit); left == 0 {
		return nil
	}
	for id, x := range h.mu.byTask.all() {
		if agents[x.agent] {
			if list = append(list, ActiveTask{id, x.agent, x.since}); len(list) == left {
				break
			}
		}
	}
	return list
}
