package eval

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
	"github.com/quorate/quorate/node/api"
)

const (
	stallPoll    = time.Second
	stallWarning = 3 * time.Second // time without progress after which the reason is printed
)

// stalls tracks an evaluation's unfinished tasks and reports why they are waiting.
type stalls struct {
	*evaluation
	mu   sync.Mutex          // guards the map and its values
	open map[string]*waiting // by capability and named agent
}

// waiting holds the unfinished tasks of one capability.
type waiting struct {
	capability string
	ids        []string
	since      time.Time // when a task last finished or was seen running
	warned     bool
}

// track adds a task, and returns the function that removes it.
func (s *stalls) track(spec *api.TaskSpec, id string) (finished func()) {
	capability := spec.Action + ":" + spec.Target
	key := capability
	if agent, named := strings.CutPrefix(spec.Affinity, api.AgentAffinity); named {
		key += " at " + agent
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.open[key]
	if w == nil {
		w = &waiting{capability: capability}
		s.open[key] = w
	}
	if w.ids = append(w.ids, id); len(w.ids) == 1 {
		w.since = time.Now()
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		w.ids, w.since, w.warned = slices.DeleteFunc(w.ids, func(x string) bool { return x == id }), time.Now(), false
	}
}

// watch polls until ctx is done. It ends the evaluation when a capability exceeds the stall timeout.
func (s *stalls) watch(ctx context.Context) {
	for ctxtime.Sleep(ctx, stallPoll) {
		for key, ids := range s.stalled() {
			if err := s.explain(ctx, key, ids); err != nil {
				s.stop(fatal{err})
				return
			}
		}
	}
}

// stalled returns the tasks that have waited long enough for a warning or a timeout.
func (s *stalls) stalled() map[string][]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	found := map[string][]string{}
	for key, w := range s.open {
		if idle := time.Since(w.since); len(w.ids) > 0 && (idle >= stallWarning && !w.warned || s.Stall > 0 && idle >= s.Stall) {
			found[key] = slices.Clone(w.ids)
		}
	}
	return found
}

// explain prints why tasks are waiting, unless an agent is running one of them. It returns an error once
// the stall timeout has passed.
func (s *stalls) explain(ctx context.Context, key string, ids []string) error {
	busy := slices.ContainsFunc(ids, func(id string) bool {
		t, err := s.Client.Task(ctx, id, 0) // the goroutine that waits for the task reports errors
		return err != nil || t.CompletedAt != nil || t.State == "assigned" || t.State == "running"
	})
	var why api.Why
	if !busy {
		var err error
		why, err = s.Client.Why(ctx, ids[0])
		busy = err != nil
	}
	s.mu.Lock()
	w := s.open[key]
	if busy = busy || !slices.Contains(w.ids, ids[0]); busy {
		w.since = time.Now()
	}
	idle, first := time.Since(w.since), !busy && !w.warned
	w.warned = !busy
	s.mu.Unlock()
	if first {
		s.warn("%s: task %s %s\n", key, why.TaskID, why.Summary)
		for _, d := range why.Details {
			s.warn("  %s\n", d)
		}
	}
	if !busy && s.Stall > 0 && idle >= s.Stall {
		return api.Errorf(504, 5, "nobody_came", api.RetryLater, "no agent took a task for %s within %s", key, s.Stall).WithHint("quorate agent list --can %s", w.capability)
	}
	return nil
}
