package lease

import "github.com/quorate/quorate/ledger"

// ActiveTask is a task that an agent holds through this node.
type ActiveTask struct {
	ID    ledger.TaskID
	Agent string
	Since int64 // ms
	Epoch uint64
	Begun bool // the agent has reported a start
}

// HeldBy returns up to limit tasks held by the agents for which the callback returns true.
func (h *Holdings) HeldBy(mine func(agent string) bool, limit int) (list []ActiveTask) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for agent := range h.mu.agents {
		if len(list) < limit && mine(agent) {
			list = h.appendActive(list, agent, limit)
		}
	}
	return list
}

// HeldByAgent returns up to limit tasks of one agent, starting with the one that was last granted or renewed.
func (h *Holdings) HeldByAgent(agent string, limit int) []ActiveTask {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.appendActive(nil, agent, limit)
}

func (h *Holdings) appendActive(list []ActiveTask, agent string, limit int) []ActiveTask {
	for id, x := range h.leasesOf(agent) {
		if len(list) >= limit {
			break
		}
		list = append(list, ActiveTask{id, agent, x.since, x.epoch, x.begun})
	}
	return list
}
