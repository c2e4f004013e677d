package backlog

import (
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
)

// A backlog's finished tasks are its record. There is no second copy, so retries, backups, fleet isolation
// and erasure apply to it as to any task.
const (
	// Retention is the least time for which a node keeps them, unless their fleet has a retention setting.
	Retention = 90 * 24 * time.Hour
	// ReportPeriod is the time that a report covers. It ends when the backlog's latest task finished.
	ReportPeriod = 7 * 24 * time.Hour
)

// Dropped replaces the status [Merged] if no branch has the task's change any longer. Only a reader with
// the repository can tell.
const Dropped = "dropped"

// Recent returns the tasks without those that finished before the [ReportPeriod]. It keeps all failures.
func Recent(tasks []api.Task) []api.Task {
	latest := map[[2]string]time.Time{}
	for i := range tasks {
		t := &tasks[i]
		if name := [2]string{t.FleetID, t.Target}; t.CompletedAt != nil && t.CompletedAt.After(latest[name]) {
			latest[name] = *t.CompletedAt
		}
	}
	return slices.DeleteFunc(slices.Clone(tasks), func(t api.Task) bool {
		old := t.CompletedAt != nil && latest[[2]string{t.FleetID, t.Target}].Sub(*t.CompletedAt) > ReportPeriod
		return old && ItemOf(&t).Status != Failed
	})
}
