//go:build integration

package clustertest_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// faultyProvider fails in the way that the request names.
func faultyProvider(w http.ResponseWriter, r *http.Request) {
	io.Copy(io.Discard, r.Body)
	switch fault := r.Header.Get("X-Fault"); fault {
	case "":
		io.WriteString(w, "{"+meteredUsage+"}")
	case "reset":
		panic(http.ErrAbortHandler)
	case "event":
		w.Header().Set("Content-Type", "text/event-stream")
		io.WriteString(w, `data: {"type":"error","error":{"type":"overloaded_error"}}`+"\n\n")
	default:
		status, _ := strconv.Atoi(fault)
		w.WriteHeader(status)
	}
}

func runOutage(t *testing.T, nodes int, test func(*testing.T, metered)) {
	runMeteredWith(t, nodetest.Options{Nodes: nodes, Shards: 4, Secure: true, Latency: time.Millisecond}, faultyProvider, test)
}

// attemptWith leases a task within 32 s, and calls the model for it. Three nodes lease, proxy and settle respectively.
func (m metered) attemptWith(fault string) api.Lease {
	m.T().Helper()
	got, err := m.Nodes[len(m.Nodes)/2].Lease(m.T().Context(), api.LeaseRequest{AgentID: "b1", WaitSeconds: 32})
	if err != nil || len(got.Tasks) != 1 {
		m.T().Fatalf("before fault %q: got %+v and %v, want one task", fault, got, err)
	}
	m.post("/v1/messages", `{"model":"m"}`, "X-Fault", fault, "X-Quorate-Task", got.Tasks[0].TaskID)
	return got.Tasks[0]
}

// failAttempt reports a failure twice, as after a lost response.
func (m metered) failAttempt(l api.Lease, permanent bool) api.Task {
	m.T().Helper()
	m.Advance(10 * time.Millisecond) // without latency, the report could overtake the proxy's notice to the other nodes
	for i := range 2 {
		s := api.Settlement{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: api.VerdictFail, NoRetry: permanent, Error: "no answer"}
		v, err := m.Nodes[len(m.Nodes)-1].Settle(m.T().Context(), "b1", []api.Settlement{s})
		if err != nil || i == 0 && v[0].Error != nil {
			m.T().Fatalf("settle: %+v, %v", v, err)
		}
	}
	return m.Task(l.TaskID)
}

func (m metered) saveSteps(l api.Lease, r api.StepsRequest) {
	m.T().Helper()
	r.AgentID = "b1"
	r.Epoch = l.Epoch
	m.ExpectCode("", nodetest.Err(m.ClientOf(m.Nodes[1]).SaveSteps(m.T().Context(), l.TaskID, r)))
}

var failedModelStep = api.StepsRequest{Steps: []api.StepRequest{{Name: "model", Error: "no answer", Retryable: true}}}

func TestWorkflowOutlastsAnOutage(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	runOutage(t, 3, func(t *testing.T, m metered) {
		id := m.Submit(api.TaskSpec{Action: "do", Target: "it"})
		faults := []string{"500", "502", "503", "504", "529", "reset", "event"}
		tries := 0
		for began := time.Now(); time.Since(began) < 10*time.Minute; tries++ {
			fault := faults[tries%len(faults)]
			l := m.attemptWith(fault)
			m.saveSteps(l, failedModelStep)
			m.saveSteps(l, api.StepsRequest{Uncaught: []string{"model"}})
			if tries == 3 {
				m.MoveLeaders(m.ShardOf(id))
			}
			if task := m.failAttempt(l, false); task.State != "submitted" || task.Attempts != 0 || task.StepCount != 0 {
				t.Fatalf("try %d with %s: got %+v, want a deferral", tries, fault, task)
			}
		}
		if tries > 35 {
			t.Errorf("got %d tries, want at most 35", tries)
		}
		m.Nodes[2].MustSettle("b1", m.attemptWith(""), api.VerdictComplete)
		m.awaitCosts(1, 0.0045)
	})
}

func TestRequestThatAlwaysFailsEnds(t *testing.T) {
	runOutage(t, 1, func(t *testing.T, m metered) {
		m.put(api.NewCredential{Origin: "http://" + m.NewHost().IP() + ":9", Secret: upstreamSecret}) // refuses connections
		task := m.Task(m.Submit(api.TaskSpec{Action: "do", Target: "it"}))
		began := time.Now()
		for task.State != "failed" && time.Since(began) < 32*time.Minute {
			task = m.failAttempt(m.attemptWith(""), false)
		}
		if task.Attempts != 4 || time.Since(began) < 30*time.Minute || !strings.Contains(task.LastError, "no longer deferred") {
			t.Errorf("after %v: got %+v, want four attempts after 30 minutes", time.Since(began), task)
		}
		m.ExpectCode("", nodetest.Err(m.Admin.Retry(t.Context(), task.TaskID)))
		if got := m.failAttempt(m.attemptWith(""), false).Attempts; got != 0 {
			t.Errorf("after a manual retry: got %d attempts, want a deferral", got)
		}
	})
}

func TestFailuresThatAnOutageDoesNotDefer(t *testing.T) {
	runOutage(t, 3, func(t *testing.T, m metered) {
		for _, x := range []struct {
			fault, guarantee string
			permanent        bool
		}{{"529", "", true}, {"400", "", false}, {"", "", false}, {"529", "best_effort", false}} {
			m.Submit(api.TaskSpec{Action: "do", Target: "it", Guarantee: x.guarantee, RetryPolicy: &api.RetryPolicy{MaxRetries: new(0)}})
			if task := m.failAttempt(m.attemptWith(x.fault), x.permanent); task.State != "failed" {
				t.Fatalf("%+v: got %s, want failed", x, task.State)
			}
		}
		m.Submit(api.TaskSpec{Action: "do", Target: "it"})
		m.failAttempt(m.attemptWith("529"), false)
		if task := m.failAttempt(m.attemptWith(""), false); task.Attempts != 1 {
			t.Errorf("a failure after the outage: got %d attempts, want 1", task.Attempts)
		}
	})
}

func TestCaughtOutageIsSaved(t *testing.T) {
	runOutage(t, 3, func(t *testing.T, m metered) {
		id := m.Submit(api.TaskSpec{Action: "do", Target: "it"})
		l := m.attemptWith("529")
		m.saveSteps(l, failedModelStep)
		m.saveSteps(l, api.StepsRequest{Steps: []api.StepRequest{{Name: "fallback", Value: []byte("1")}}})
		m.Nodes[2].MustSettle("b1", l, api.VerdictComplete)
		if got := m.AwaitState(id, "completed").StepCount; got != 2 {
			t.Errorf("got %d steps, want the failure and the fallback", got)
		}
	})
}

// callModel is a step function that calls the model through the proxy.
func callModel(ctx context.Context) (int, error) {
	p, err := durable.Proxy(ctx, "models")
	if err != nil {
		return 0, err
	}
	resp, err := p.HTTPClient.Post(p.BaseURL+"/v1/messages?key="+p.Token, "application/json", strings.NewReader(`{"model":"m"}`))
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return 0, errors.New(resp.Status)
	}
	return resp.StatusCode, nil
}

func TestDefaultStepsOutlastAnOutage(t *testing.T) {
	const tasks = 20
	var recovered atomic.Bool
	runMeteredWith(t, nodetest.Options{Shards: 4, Secure: true}, func(w http.ResponseWriter, r *http.Request) {
		if !recovered.Load() {
			r.Header.Set("X-Fault", "502")
		}
		faultyProvider(w, r)
	}, func(t *testing.T, m metered) {
		handler := func(ctx context.Context, _ *client.Task) (any, error) { return durable.Do(ctx, "model", callModel) }
		m.StartWorker(m.Nodes[0].ClientWith(m.token), client.WorkConfig{Manifest: nodetest.Manifest("b2", 0, "ask:model"), Concurrency: 8, Handler: handler})
		ids := m.Nodes[0].MustSubmitMany(tasks, api.TaskSpec{Action: "ask", Target: "model"})
		m.Advance(2 * time.Minute)
		recovered.Store(true)
		m.Advance(32 * time.Second)
		for _, id := range ids {
			if task := m.Task(id); task.State != "completed" || task.Attempts != 1 {
				t.Fatalf("got %s after %d attempts (%s), want completed after one", task.State, task.Attempts, task.LastError)
			}
		}
		m.awaitCosts(tasks, tasks*0.0045)
	})
}
