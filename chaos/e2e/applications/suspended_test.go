//go:build e2e

package applications

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// suspendedCases has the workflows of testdata/suspended.py, by target. Each also gets its target as input.
// A service whose name starts with "down-" responds with 503 until the upgrade, and then with its name. A
// handled failure that runs again therefore changes the result.
var suspendedCases = map[string]struct {
	result string
	// resumed is the only service that the workflow calls after the upgrade, if it calls one.
	resumed string
	// signalled is set if the workflow waits for the signal "continue". The others are retrying a step.
	signalled bool
}{
	"fallback":      {result: "backup", signalled: true},
	"caught":        {result: "failed", signalled: true},
	"map":           {result: "item,failed", signalled: true},
	"caught-child":  {result: "failed", signalled: true},
	"submit":        {result: "submit-first,submit-last", resumed: "submit-last", signalled: true},
	"task-backoff":  {result: "task-backoff,down-task-backoff", resumed: "down-task-backoff"},
	"step-backoff":  {result: "step-backoff,down-step-backoff", resumed: "down-step-backoff"},
	"child-backoff": {result: "child-backoff,down-child-backoff", resumed: "down-child-backoff"},
	"default-retry": {result: "default-retry,down-default-retry", resumed: stalledService},
}

const (
	defaultTries = 3 // of a step in one attempt
	// The default backoff is too short to stop a worker in it, so this service stalls in the second attempt.
	stalledService = "down-default-retry"
)

// suspendedRuns are the unfinished workflows of one language, in a fleet of their own.
type suspendedRuns struct {
	cluster cluster
	fleet   string
	env     []string
	worker  *process
	ids     map[string]string // task ID by target

	mu          sync.Mutex
	callsBefore map[string]int // by service
	callsAfter  map[string]int // nil until the upgrade, which ends the outage
}

// startSuspendedRuns starts a worker of the latest release, and submits each workflow.
func (c cluster) startSuspendedRuns(t *testing.T, language string, released []string) *suspendedRuns {
	s := &suspendedRuns{cluster: c, fleet: "suspended-" + language, ids: map[string]string{}, callsBefore: map[string]int{}}
	m := startMock(t, nil)
	m.mux.HandleFunc("GET /services/{name}", s.serve)
	s.env = with(c.environment(t, s.fleet), "BANK_URL="+m.URL)
	s.worker = start(t, released, s.env)
	eventually(t, "the options of the "+language+" handlers", func() bool {
		return strings.Contains(string(c.get(t, "/v1/declarations?fleet_id="+s.fleet)), "task-backoff")
	})
	for target := range suspendedCases {
		spec := api.TaskSpec{FleetID: s.fleet, Action: "resume", Target: target, Input: encode(target)}
		if target == "default-retry" {
			spec.LeaseSeconds = 10 // a node that misses the worker's exit waits for the lease
		}
		s.ids[target] = c.submit(t, spec)
	}
	return s
}

func (s *suspendedRuns) serve(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	s.mu.Lock()
	upgraded := s.callsAfter != nil
	if upgraded {
		s.callsAfter[name]++
	} else {
		s.callsBefore[name]++
	}
	calls := s.callsBefore[name]
	s.mu.Unlock()
	switch {
	case upgraded || !strings.HasPrefix(name, "down-"):
		respond(w, name)
	case name == stalledService && calls > defaultTries:
		<-r.Context().Done()
	default:
		http.Error(w, "the service is unavailable", http.StatusServiceUnavailable)
	}
}

func (s *suspendedRuns) callsBeforeUpgrade(service string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.callsBefore[service]
}

// stopWorker kills the released worker once every workflow waits. A backoff may end before the upgrade does,
// but only the current SDK can then continue the workflow.
func (s *suspendedRuns) stopWorker(t *testing.T) {
	eventually(t, "the workflows of "+s.fleet+" to wait", func() bool {
		tasks := s.cluster.tasks(t, api.TaskFilter{FleetID: s.fleet, Action: "resume"})
		return s.callsBeforeUpgrade(stalledService) > defaultTries && !slices.ContainsFunc(tasks, func(task api.Task) bool { return !s.waits(t, task) })
	})
	s.worker.kill()
}

// waits reports whether a workflow has reached the point at which the upgrade must find it.
func (s *suspendedRuns) waits(t *testing.T, task api.Task) bool {
	if task.CompletedAt != nil {
		t.Fatalf("%s: workflow %s is %s before the upgrade: %s", s.fleet, task.Target, task.State, task.LastError)
	}
	switch task.Target {
	case "default-retry":
		return true
	case "task-backoff":
		return task.Retrying()
	case "child-backoff":
		return task.Suspended && s.callsBeforeUpgrade("down-child-backoff") >= defaultTries
	case "step-backoff":
		return task.Suspended
	}
	steps := decode[api.StepPage](t, s.cluster.get(t, "/v1/tasks/"+task.TaskID+"/steps")).Steps
	return task.Suspended && slices.ContainsFunc(steps, func(step api.Step) bool { return step.Kind == api.StepSignal })
}

// finish ends the outage, and continues the workflows on a worker with the current SDK.
func (s *suspendedRuns) finish(t *testing.T, current []string) {
	notes := s.notes(t)
	s.mu.Lock()
	s.callsAfter = map[string]int{}
	s.mu.Unlock()
	start(t, current, s.env)
	wantCalls := map[string]int{}
	for target, want := range suspendedCases {
		if want.signalled {
			_, err := s.cluster.admin.Signal(t.Context(), s.ids[target], api.SignalRequest{Name: "continue", Key: "continue"})
			must(t, err)
		}
		if want.resumed != "" {
			wantCalls[want.resumed] = 1
		}
	}
	for target, want := range suspendedCases {
		equal(t, "result of "+target, decode[string](t, s.cluster.result(t, s.ids[target]).Result), want.result)
	}
	s.checkNotes(t, notes)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !maps.Equal(s.callsAfter, wantCalls) {
		t.Errorf("calls after the upgrade: got %v, want %v", s.callsAfter, wantCalls)
	}
}

// notes counts the tasks that the workflow "submit" has submitted, by input.
func (s *suspendedRuns) notes(t *testing.T) map[string]int {
	counts := map[string]int{}
	for _, task := range s.cluster.tasks(t, api.TaskFilter{FleetID: s.fleet, Action: "write"}) {
		counts[decode[string](t, decode[api.Task](t, s.cluster.get(t, "/v1/tasks/"+task.TaskID)).Input)]++
	}
	return counts
}

func (s *suspendedRuns) checkNotes(t *testing.T, beforeUpgrade map[string]int) {
	notes := s.notes(t)
	equal(t, "submissions with a key", notes["keyed"], 1)
	equal(t, "submissions after the signal", notes["after"], 1)
	// The released SDK has recorded this one, so the current SDK's replay must recognize it.
	if was := beforeUpgrade["before"]; was == 0 || notes["before"] != was {
		t.Errorf("submissions before the signal: got %d before the upgrade and %d after it, want some, and no more", was, notes["before"])
	}
}
