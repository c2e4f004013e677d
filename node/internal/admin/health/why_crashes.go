package health

import (
	"context"
	"fmt"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
)

// whyIsolated explains a ready task that waits for its own isolation, or for workers that isolate another task.
func (n *Health) whyIsolated(ctx context.Context, w *api.Why, t *api.Task, id ledger.TaskID) {
	var capable []string
	for _, a := range n.eligibility.Serving(t.FleetID) {
		if a.State == control.AgentHealthy && able(a.Capabilities, t.Action+":"+t.Target) {
			capable = append(capable, a.ID)
		}
	}
	table := n.LeaseTable(id.Shard())
	if table == nil || len(capable) == 0 {
		return
	}
	brief, _ := table.BriefOf(id)
	switch brief.Isolation {
	case task.IsolationAlone:
		w.Summary += "; it must run alone, because it keeps losing its agent"
	case task.IsolationApart:
		w.Summary += "; it must start apart from other tasks that keep losing their agent"
	}
	named := 0
	for _, a := range n.agents.Dispatcher.Activities(ctx, capable) {
		x := a.Exclusion
		if x == nil || x.Task == id || named == maxWhyDetails {
			continue
		}
		if brief.Isolation == task.IsolationNone && brief.Priority > x.UpTo {
			continue
		}
		text := fmt.Sprintf("%s is reserved for task %s, which keeps losing its agent and must run alone", a.Agent, x.Task)
		if named == 0 { // some callers show only the summary
			w.Summary += "; " + text
		} else {
			w.Details = append(w.Details, text)
		}
		named++
	}
}

// whyCrashed explains a task that has repeatedly lost its agent.
func (n *Health) whyCrashed(w *api.Why, t *api.Task, id ledger.TaskID) {
	m := n.TaskShard(id.Shard())
	if m == nil || t.Attempts == 0 || t.State == "completed" {
		return
	}
	stored, _, _ := m.Peek(id) // on error, omit the detail
	crashes, ranAlone := stored.Steps.Crashes()
	lost := fmt.Sprintf("it lost its agent %d times in a row", crashes)
	switch level := stored.Steps.Isolation(); {
	case ranAlone:
		w.Details = append(w.Details, fmt.Sprintf("%s, also when it ran alone, so it probably crashes its worker or outlasts its lease; see the log of %s", lost, stored.Agent))
	case stored.State.Terminal():
	case level == task.IsolationAlone:
		w.Details = append(w.Details, lost+", so it runs alone, once a worker has finished its recent tasks")
	case level == task.IsolationApart:
		w.Details = append(w.Details, lost+", so a worker starts it apart from other such tasks")
	}
}
