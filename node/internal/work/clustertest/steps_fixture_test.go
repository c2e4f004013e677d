//go:build integration

package clustertest_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

var job = api.TaskSpec{Action: "run", Target: "job"}

// holder is an agent with a lease, which talks to the cluster over HTTP.
type holder struct {
	c     *nodetest.Cluster
	cl    *client.Client
	agent string
	api.Lease
}

// take leases the next task of a capability as the agent.
func take(c *nodetest.Cluster, agent, capability string) holder {
	c.T().Helper()
	c.Register(agent, capability)
	return holder{c, c.Client(client.Config{}), agent, c.Lease(agent)}
}

// start submits a job and leases it.
func start(c *nodetest.Cluster) holder {
	c.Submit(job)
	return take(c, "a", "run:job")
}

func (h holder) try(steps ...api.StepRequest) (api.StepPage, error) {
	return h.cl.SaveSteps(h.c.T().Context(), h.TaskID, api.StepsRequest{AgentID: h.agent, Epoch: h.Epoch, Steps: steps})
}

func (h holder) save(steps ...api.StepRequest) []api.Step {
	h.c.T().Helper()
	return must(h.try(steps...))(h.c.T()).Steps
}

func (h holder) suspend(need int, names ...string) string {
	h.c.T().Helper()
	return must(h.cl.Suspend(h.c.T().Context(), h.TaskID, api.SuspendRequest{AgentID: h.agent, Epoch: h.Epoch, Names: names, Need: need}))(h.c.T()).State
}

func (h holder) complete(result string) {
	h.settle(api.Settlement{Verdict: api.VerdictComplete, Result: json.RawMessage(result)})
}

func (h holder) fail(why string) {
	h.settle(api.Settlement{Verdict: api.VerdictFail, Error: why, NoRetry: true, NotDone: true})
}

func (h holder) settle(s api.Settlement) {
	h.c.T().Helper()
	if v := h.c.Settle(h.agent, h.Lease, s); v.Error != nil {
		h.c.T().Fatal(v.Error)
	}
}

// steps returns all steps of the task by name.
func (h holder) steps() map[string]api.Step {
	all := map[string]api.Step{}
	for page := (api.StepPage{More: true}); page.More; {
		page = must(h.cl.Steps(h.c.T().Context(), h.TaskID, page.Next, 0))(h.c.T())
		for _, s := range page.Steps {
			all[s.Name] = s
		}
	}
	return all
}

// await waits until a step has finished.
func (h holder) await(name string) api.Step {
	h.c.T().Helper()
	for page, end := (api.StepPage{}), time.Now().Add(5*time.Minute); time.Now().Before(end); time.Sleep(time.Millisecond) { // the poll of a finished task returns at once, and would stop virtual time
		page = must(h.cl.Steps(h.c.T().Context(), h.TaskID, page.Next, time.Minute))(h.c.T())
		for _, s := range page.Steps {
			if s.Name == name && s.State != api.StepOpen {
				return s
			}
		}
	}
	h.c.T().Fatalf("step %s is still open", name)
	return api.Step{}
}

func (h holder) signal(name, value, key string) (api.Step, error) {
	return h.cl.Signal(h.c.T().Context(), h.TaskID, api.SignalRequest{Name: name, Value: json.RawMessage(value), Key: key})
}

func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func value(name, v string) api.StepRequest {
	return api.StepRequest{Name: name, Value: json.RawMessage(v)}
}

func child(name, input string) api.StepRequest {
	return api.StepRequest{Name: name, Task: &api.TaskSpec{Action: "run", Target: "part", Input: json.RawMessage(input)}}
}

// payment asks for an effect that needs one approval.
func payment(name, key string) api.StepRequest {
	return api.StepRequest{Name: name, Task: &api.TaskSpec{Action: "pay", Target: "bank", Guarantee: "exactly_once", IdempotencyKey: key,
		Verify: json.RawMessage(`{"action":"find","target":"bank"}`)}}
}

func expect[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s is %v, want %v", what, got, want)
	}
}
