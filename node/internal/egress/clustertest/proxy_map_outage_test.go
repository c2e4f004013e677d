//go:build integration

package clustertest_test

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func failedItem(name string) api.StepRequest {
	return api.StepRequest{Name: name, Error: "no answer", Retryable: true}
}

func doneItem(name string) api.StepRequest { return api.StepRequest{Name: name, Value: []byte("1")} }

// trySave saves steps through the last node, and returns the error.
func (m metered) trySave(l api.Lease, steps ...api.StepRequest) error {
	m.Advance(10 * time.Millisecond) // the proxy's notices arrive
	r := api.StepsRequest{AgentID: "b1", Epoch: l.Epoch, Steps: steps}
	return nodetest.Err(m.ClientOf(m.Nodes[len(m.Nodes)-1]).SaveSteps(m.T().Context(), l.TaskID, r))
}

func TestFailedItemsThatDeferTheirTask(t *testing.T) {
	runTable(t, 3, func(t *testing.T, m metered) {
		permanent := api.StepRequest{Name: "m/1", Error: "429", Retryable: true, Permanent: true}
		for name, x := range map[string]struct {
			fault, guarantee string
			step             api.StepRequest
			deferred         bool
		}{
			"an outage":           {"529", "", failedItem("m/1"), true},
			"a spend cap":         {"anthropic_spend_cap", "", failedItem("m/1"), true},
			"a marked rate limit": {"retry_after_429", "", permanent, true},
			"a bad request":       {"400", "", failedItem("m/1"), false},
			"a charged call":      {"truncated_body", "", failedItem("m/1"), false},
			"own retries":         {"529", "", api.StepRequest{Name: "m/1", Error: "529"}, false},
			"a plain step":        {"529", "", failedItem("m1"), false},
			"a rejected request":  {"529", "", api.StepRequest{Name: "m/1", Error: "400", Retryable: true, Permanent: true}, false},
			"a step in an item":   {"529", "", failedItem("m/1/ask"), false},
			"best effort":         {"529", "best_effort", failedItem("m/1"), false},
		} {
			id := m.Submit(api.TaskSpec{Action: "do", Target: "it", Guarantee: x.guarantee})
			err := m.trySave(m.attemptWith(x.fault), doneItem("m/0"), x.step)
			task := m.Task(id)
			deferred := task.State == "submitted" && task.Attempts == 0 && task.StepCount == 1
			if deferred != x.deferred || (err != nil) != x.deferred {
				t.Errorf("%s: got %v and %+v, want deferred %v", name, err, task, x.deferred)
			}
			m.Admin.Cancel(t.Context(), id, "")
			m.put(api.NewCredential{}) // ends the holds
			m.Advance(time.Second)
		}
	})
}

func TestItemThatAlwaysMeetsAnOutageFailsItsTask(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	runTable(t, 1, func(t *testing.T, m metered) {
		task := m.Task(m.Submit(api.TaskSpec{Action: "do", Target: "it"}))
		began := time.Now()
		runs := 0
		for ; task.State != "failed" && time.Since(began) < 32*time.Minute; runs++ {
			m.ExpectCode("stale_lease", m.trySave(m.attemptWith("529"), doneItem("m/0"), failedItem("m/1")))
			task = m.Task(task.TaskID)
		}
		if task.State != "failed" || task.Attempts != 4 || task.StepCount != 1 || !strings.Contains(task.LastError, "m/1") {
			t.Errorf("got %+v, want four attempts and only the first item", task)
		}
		if took := time.Since(began); took < 30*time.Minute || runs > 90 {
			t.Errorf("got %d runs in %v, want at most 90 in 30 minutes", runs, took)
		}
		m.ExpectCode("", nodetest.Err(m.Admin.Retry(t.Context(), task.TaskID)))
		m.ExpectCode("stale_lease", m.trySave(m.attemptWith("529"), failedItem("m/1")))
		if task = m.Task(task.TaskID); task.Attempts != 0 || task.StepCount != 1 {
			t.Errorf("after a manual retry: got %+v, want a deferral with the first item", task)
		}
	})
}

// The next attempt repeats the failures inside unfinished items, unless the item has gone past them.
func TestFailuresInsideItemsAreRepeated(t *testing.T) {
	runTable(t, 1, func(t *testing.T, m metered) {
		id := m.Submit(api.TaskSpec{Action: "do", Target: "it"})
		l := m.attemptWith("529")
		for _, step := range []api.StepRequest{
			failedItem("caught"), failedItem("m/0/ask"), doneItem("m/0/refund"), failedItem("m/1/ask"),
			failedItem("m/2/ask"), doneItem("m/3/ask"), doneItem("m/3"), doneItem("m/4/load"), doneItem("beside"),
		} {
			m.ExpectCode("", m.trySave(l, step))
		}
		m.ExpectCode("stale_lease", m.trySave(l, api.StepRequest{Name: "m/1", Error: `step "m/1/ask" failed after step "caught"`, Retryable: true}))
		var got []string
		for _, step := range m.attemptWith("").KeptSteps.Steps {
			got = append(got, step.Name)
		}
		want := []string{"caught", "m/0/ask", "m/0/refund", "m/3/ask", "m/3", "m/4/load", "beside"}
		if attempts := m.Task(id).Attempts; !slices.Equal(got, want) || attempts != 1 {
			t.Errorf("got %v in attempt %d, want %v in the first", got, attempts, want)
		}
	})
}

func TestMapOutlastsAnOutage(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	for name, item := range map[string]func(context.Context, int) (int, error){
		"plain":      func(ctx context.Context, _ int) (int, error) { return callModel(ctx) },
		"with steps": func(ctx context.Context, _ int) (int, error) { return durable.Do(ctx, "ask", callModel) },
	} {
		t.Run(name, func(t *testing.T) {
			const items, before = 40, 10
			var calls atomic.Int32
			var recovered atomic.Bool
			runMeteredWith(t, nodetest.Options{Nodes: 1, Secure: true, Latency: time.Millisecond}, func(w http.ResponseWriter, r *http.Request) {
				if calls.Add(1) > before && !recovered.Load() {
					r.Header.Set("X-Fault", "529")
				}
				faultyProvider(w, r)
			}, func(t *testing.T, m metered) {
				handler := func(ctx context.Context, _ *client.Task) (any, error) {
					results, err := durable.Map(ctx, "m", durable.Func[int, int](item), make([]int, items))
					for _, r := range results {
						err = errors.Join(err, r.Err)
					}
					return err == nil, nil
				}
				m.StartWorker(m.Nodes[0].ClientWith(m.token), client.WorkConfig{Manifest: nodetest.Manifest("b2", 0, "ask:model"), Handler: handler})
				id := m.Submit(api.TaskSpec{Action: "ask", Target: "model"})
				m.Advance(5 * time.Minute)
				if got := calls.Load(); got > 600 {
					t.Errorf("got %d calls in five minutes, want at most 600", got)
				}
				recovered.Store(true)
				m.Advance(35 * time.Second)
				if task := m.Task(id); task.State != "completed" || string(task.Result) != "true" || task.Attempts != 1 {
					t.Errorf("got %+v, want all results in one attempt", task)
				}
			})
		})
	}
}
