package schedule

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/cluster/streak"
	"github.com/quorate/quorate/node/internal/contain"
)

// failedRuns describes a schedule whose latest finished runs have all failed. It is read from the stored tasks, because
// the runs can be days apart.
type failedRuns struct {
	Count int    `json:"count"`
	Task  string `json:"task"` // the newest run with the commonest cause
	Cause string `json:"cause,omitempty"`
}

// A shard with at least cachedFrom schedules spends at most 1/searchShare of the time on the search for failed runs.
const (
	cachedFrom  = 100
	searchShare = 50
)

type failedRunsCache struct {
	mu    sync.Mutex // held during a search
	list  []storedCursor
	until time.Time
}

// failedRunsHere returns the schedules of a local replica that have at least [streak.Threshold] failed runs in a row.
func (s *Service) failedRunsHere(shard uint32, m *route.TaskMachine) []storedCursor {
	entry, _ := s.failedRuns.LoadOrStore(shard, &failedRunsCache{})
	cache := entry.(*failedRunsCache)
	cache.mu.Lock()
	defer cache.mu.Unlock()
	began := time.Now()
	if began.Before(cache.until) {
		return cache.list
	}
	var cursors []task.ScheduleCursor
	m.View(func(t *task.Tasks) {
		for _, c := range t.ScheduleCursors() {
			cursors = append(cursors, *c)
		}
	})
	cache.list = nil
	for _, c := range cursors {
		p, _ := readProgress(&c) // on error, it has no runs
		if runs := lastFailures(m, &p); len(runs.Failures) >= streak.Threshold {
			example := runs.Commonest(api.ErrorPattern)
			cache.list = append(cache.list, storedCursor{Schedule: id{c.Fleet, c.Name}, Failed: &failedRuns{len(runs.Failures), example.Task, example.Cause}})
		}
	}
	if len(cursors) >= cachedFrom {
		cache.until = began.Add(searchShare * time.Since(began))
	}
	return cache.list
}

// lastFailures returns the failed runs since the last one that completed. It skips unfinished and cancelled runs.
func lastFailures(m *route.TaskMachine, p *progress) (runs streak.Streak) {
	for _, e := range p.Recent {
		if e.Outcome != api.FiringFired {
			continue
		}
		task, _ := ledger.ParseTaskID(e.TaskID) // an invalid ID is not found
		t, found, err := m.Peek(task)
		if !found || err != nil || t.State == ledger.StateCompleted {
			break
		}
		if t.State == ledger.StateFailed || t.State == ledger.StateTimedOut || t.DeadLetter() {
			runs.Failures = append(runs.Failures, streak.Failure{Task: e.TaskID, Cause: api.ErrorCause(t.Error)})
		}
	}
	slices.Reverse(runs.Failures)
	return runs
}

// checkRuns warns about the active schedules whose runs keep failing, and reports whether there are any.
func (s *Service) checkRuns(ctx context.Context, visible []*control.Resource, requests []cursorsRequest, add route.AddCheck) bool {
	byShard := make([][]storedCursor, len(requests))
	var group contain.Group
	for i, q := range requests {
		group.Go(func() { // Check reports the shards that do not respond
			byShard[i], _ = route.Read(ctx, s.Router, q.Shard, route.MethodScheduleCursors, cursorsRequest{Shard: q.Shard, FailedRuns: true}, s.cursorsHere)
		})
	}
	group.Wait()
	failed := map[id]*failedRuns{}
	for _, c := range slices.Concat(byShard...) {
		failed[c.Schedule] = c.Failed
	}
	byFleet := map[string][]id{}
	for _, x := range visible {
		if key := (id{x.Fleet, x.Name}); failed[key] != nil {
			if one, _ := decode(x); !one.Paused {
				byFleet[x.Fleet] = append(byFleet[x.Fleet], key)
			}
		}
	}
	for _, fleet := range slices.Sorted(maps.Keys(byFleet)) {
		keys := byFleet[fleet]
		text := ""
		for _, key := range keys[:min(len(keys), maxReported)] {
			text += fmt.Sprintf("; the last %d runs of %s in fleet %s failed; commonest cause: %s", failed[key].Count, key.Name, fleet, cmp.Or(failed[key].Cause, "not reported"))
		}
		add.In(fleet)(route.LayerCoordination, "schedules", route.CheckWarn, "fix the cause, or pause the schedule; quorate task why "+failed[keys[0]].Task+" shows a failed run",
			"%d of %d schedules keep failing%s", len(keys), len(visible), text)
	}
	return len(byFleet) > 0
}
