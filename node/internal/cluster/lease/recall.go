package lease

import (
	"cmp"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/sched"
)

// Work-stealing thresholds, which keep tasks from bouncing between agents.
const (
	stealResidence = 100   // minimum time that a task stays with an agent, in ms
	recallAgain    = 5_000 // minimum interval between recalls of a task, in ms
	StealBatch     = 32    // maximum tasks per steal
)

// Victim is a local agent with unstarted tasks, and thus a candidate to steal from.
type Victim struct {
	Agent   string
	Held    int
	Waiting int
	Load    float64
}

// Waiting returns the agents that hold unstarted tasks.
func (h *Holdings) Waiting() (out []Victim) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for agent, x := range h.mu.agents {
		if waiting := x.held - x.begun; waiting > 0 {
			out = append(out, Victim{Agent: agent, Held: x.held, Waiting: waiting})
		}
	}
	return out
}

// Stealable returns the capabilities of the unstarted tasks that can be recalled from connected agents. The
// result next is the earliest time at which another task becomes eligible, or 0.
func (h *Holdings) Stealable(connected map[string]struct{}, nowMillis int64) (capabilities []string, next int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	seen := map[[2]string]bool{}
	for _, x := range h.mu.byTask.all() {
		if _, ok := connected[x.agent]; !ok || x.begun || x.action == "" {
			continue
		}
		if at := x.recallable(); at > nowMillis {
			if next == 0 || at < next {
				next = at
			}
		} else if c := [2]string{x.action, x.target}; !seen[c] {
			seen[c] = true
			capabilities = append(capabilities, x.action+":"+x.target)
		}
	}
	return capabilities, next
}

// recallable returns the earliest time at which the task may be recalled.
func (x *hold) recallable() int64 {
	if x.asked > 0 {
		return x.asked + recallAgain
	}
	return x.since + stealResidence
}

// Recall selects up to limit of the agent's oldest unstarted tasks that match caps.
func (h *Holdings) Recall(agent string, caps []string, limit int, nowMillis int64) []Grant {
	h.mu.Lock()
	defer h.mu.Unlock()
	type old struct {
		Grant
		since int64
	}
	var list []old
	for id, x := range h.leasesOf(agent) {
		if !x.begun && x.recallable() <= nowMillis && x.action != "" && sched.Matches(caps, x.action+":"+x.target) {
			list = append(list, old{Grant{ID: id, Epoch: x.epoch}, x.since})
		}
	}
	slices.SortFunc(list, func(a, b old) int {
		return cmp.Or(cmp.Compare(a.since, b.since), cmp.Compare(a.ID.Millis(), b.ID.Millis()), strings.Compare(string(a.ID[:]), string(b.ID[:])))
	})
	out := make([]Grant, min(limit, len(list)))
	for i := range out {
		out[i] = list[i].Grant
		h.of(out[i].ID).asked = nowMillis
	}
	return out
}

// Begin records that an agent has started a task.
func (h *Holdings) Begin(id ledger.TaskID, epoch uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if x := h.of(id); x != nil && x.epoch == epoch && !x.begun {
		x.begun = true
		x.by.begun++
		h.notifyAllStarted(x.by)
	}
}

// notifyAllStarted calls the Rested callback if the agent has started all its tasks. Call with the lock held.
func (h *Holdings) notifyAllStarted(by *holder) {
	if by.held == by.begun && h.Rested != nil {
		h.Rested()
	}
}

// Busy reports whether an agent holds unstarted tasks.
func (h *Holdings) Busy(agent string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	x := h.mu.agents[agent]
	return x != nil && x.held > x.begun
}

// Share returns the number of tasks to steal: half of the unstarted tasks, capped by limit and
// StealBatch.
func (v *Victim) Share(limit int) int { return min((v.Waiting+1)/2, limit, StealBatch) }
