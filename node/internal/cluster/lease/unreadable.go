package lease

import (
	"slices"

	"github.com/quorate/quorate/ledger"
)

// Unreadable lists the agents whose code cannot read a task. It is immutable once it is in a table.
type Unreadable struct {
	Agents       []string
	Incarnations []uint64 // of each agent; one that has registered again may run other code
	Epoch        uint64   // of the latest report
	UntilMillis  int64    // the task is withheld from the agents until then
}

// UnreadableOf returns the reports about a task, and its scheduling class. held says whether the claim is valid.
func (d *Table) UnreadableOf(id ledger.TaskID, agent string, epoch uint64) (u Unreadable, class string, held bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, ok := d.find(id)
	if !ok {
		return u, "", false
	}
	s := d.slot(i)
	if s.tried != nil {
		u = s.tried.unreadable
	}
	_, v := d.claim(id, agent, epoch)
	return u, d.Class(&s.brief), v != ClaimStale
}

// SetUnreadable replaces the reports about a task.
func (d *Table) SetUnreadable(id ledger.TaskID, u Unreadable) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i, ok := d.find(id); ok {
		d.attemptsOf(d.slot(i)).unreadable = u
	}
}

// avoided returns the agents that a task should not be offered to.
func (x *failedAttempts) avoided() []string {
	if len(x.unreadable.Agents) > 0 { // an agent that has failed may be the only one that can read it
		return x.unreadable.Agents
	}
	return x.agents
}

func (u *Unreadable) withheldFrom(agent string, nowMillis int64) bool {
	return nowMillis < u.UntilMillis && slices.Contains(u.Agents, agent)
}
