//go:build integration

package clustertest_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestStepsSurviveHoldersAndLeaders(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Submit(api.TaskSpec{Action: "run", Target: "job", LeaseSeconds: 2, RetryPolicy: &api.RetryPolicy{MaxRetries: new(1)}})
		large := `"` + strings.Repeat("x", 300<<10) + `"`
		var last holder
		for round := range 4 { // more crashes than retries: each new step resets the count
			h := take(c, fmt.Sprint("agent", round), "run:job")
			if h.Attempt < round || h.Attempt > round+1 { // a lease that only the killed leader knew uses no attempt
				t.Errorf("round %d has attempt %d", round, h.Attempt)
			}
			if round > 0 {
				expect(t, "the number of kept steps", len(h.KeptSteps.Steps), round+1)
				expect(t, "the large value", string(h.KeptSteps.Steps[0].Value), large)
				c.ExpectCode("stale_lease", nodetest.Err(last.try(value("late", "1"))))
			}
			got := h.save(value("large", []string{large, "2"}[min(round, 1)]), value(fmt.Sprint("step", round), "null"))
			expect(t, "the first value", string(got[0].Value), large)
			expect(t, "a null value", string(got[1].Value), "null")
			expect(t, "the listed number", h.steps()[got[1].Name].Seq, got[1].Seq)
			if last = h; round == 1 {
				leader := c.Leader(c.ShardOf(id))
				leader.Kill()
				c.Leader(c.ShardOf(id))
				leader.Restart()
			}
			if round < 3 {
				must(0, h.cl.Deregister(t.Context(), h.agent))(t)
			}
		}
		last.complete("1")
		c.RestartAll()
		expect(t, "the number of steps", len(last.steps()), 5)
		c.VerifyLedgers()
	})
}

// A replica that lags must not give the next holder an old list of steps.
func TestLeaseOnLaggingReplicaHasAllSteps(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		follower := c.Follower(c.ShardOf(h.TaskID))
		for round := range 20 {
			h.save(value(fmt.Sprint(round), "1"))
			h.suspend(0)
			h.Lease = follower.MustLease("a")
			expect(t, "the number of kept steps", len(h.KeptSteps.Steps), round+1)
			expect(t, "the attempt", h.Attempt, 1)
		}
	})
}

func TestBadStepsChangeNothing(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		h.save(value("plan", "1"), child("part", `{"a":1,"b":2}`))
		h.save(child("part", `{"b":2, "a":1}`))
		for code, list := range map[string][]api.StepRequest{
			"step_differs":   {child("plan", "1"), child("part", "2"), value("part", "1")},
			"step_too_large": {value("x", `"`+strings.Repeat("x", api.MaxStepValueBytes)+`"`), {Name: "x", Question: &api.Question{Text: strings.Repeat("?", 17<<10)}}},
			"invalid_task":   {{Name: "x", Task: &api.TaskSpec{Action: "run"}}},
			"invalid_step": {value("good", "2"), value("", "1"), value(strings.Repeat("n", 257), "1"), {Name: "x"}, {Name: "x", Value: []byte("1"), Error: "both"},
				{Name: "x", DueInSeconds: new(-1.0)}, {Name: "x", DueAt: new(time.Now().AddDate(2, 0, 0))}, {Name: "x", Value: []byte("1"), Detached: true},
				{Name: "x", Task: &api.TaskSpec{Action: "a", Target: "b", After: []string{h.TaskID}}},
				{Name: "x", Question: &api.Question{Text: "?", Schema: []byte(`{"type":7}`)}}, {Name: "x", Task: &api.TaskSpec{FleetID: "other", Action: "a", Target: "b"}}},
		} {
			for _, bad := range list {
				c.ExpectCode(code, nodetest.Err(h.try(value("good", "1"), bad)))
			}
		}
		c.ExpectCode("too_many_steps", nodetest.Err(h.try(make([]api.StepRequest, api.MaxStepBatch+1)...)))
		c.ExpectCode("invalid_step", nodetest.Err(h.cl.Suspend(t.Context(), h.TaskID, api.SuspendRequest{AgentID: "a", Epoch: h.Epoch, Names: []string{"absent"}})))
		expect(t, "the number of steps", len(h.steps()), 2)
		h.complete("1")
		c.ExpectCode("task_finished", nodetest.Err(h.signal("go", "1", "")))
	})
}

func TestBatchFailsOnlyTheBadEntry(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		entry := func(epoch uint64, s api.StepRequest) api.TaskSteps {
			return api.TaskSteps{TaskID: h.TaskID, StepsRequest: api.StepsRequest{AgentID: "a", Epoch: epoch, Steps: []api.StepRequest{s}}}
		}
		h.save(value("old", "1"))
		body := must(json.Marshal(api.StepsBatch{Tasks: []api.TaskSteps{entry(h.Epoch, value("new", "2")), entry(h.Epoch+9, value("stale", "3")),
			entry(h.Epoch, value("old", "4")), entry(h.Epoch, child("part", "5"))}}))(t)
		var got api.StepsBatchResult
		c.Running()[0].FetchJSON("POST", "/v1/steps", string(body), &got)
		expect(t, "the results", fmt.Sprintf("%s %s %s %s", got.Tasks[0].Steps[0].Value, got.Tasks[1].Error.Code, got.Tasks[2].Steps[0].Value, got.Tasks[3].Steps[0].State), "2 stale_lease 1 open")
	})
}

func TestRetryAndErase(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		h.save(value("a", "1"), value("c", `"secret"`), api.StepRequest{Name: "b", Error: "broken"})
		must(h.signal("go", `"secret"`, ""))(t)
		h.fail("b failed")
		must(h.cl.Retry(t.Context(), h.TaskID))(t)
		h.Lease = c.Lease("a")
		expect(t, "the kept steps", len(h.KeptSteps.Steps), 3)
		expect(t, "the second run of b", string(h.save(value("b", "2"))[0].Value), "2")
		h.fail("again")
		c.ExpectCode("invalid_task", nodetest.Err(h.cl.RetryFrom(t.Context(), h.TaskID, "absent")))
		must(h.cl.RetryFrom(t.Context(), h.TaskID, "c"))(t)
		h.Lease = c.Lease("a")
		expect(t, "the steps before c, and the signal", h.KeptSteps.Steps[0].Name+" "+h.KeptSteps.Steps[1].Name+fmt.Sprint(len(h.KeptSteps.Steps)), "a go#12")
		h.fail("for the last time")
		must(h.cl.Erase(t.Context(), h.TaskID, ""))(t)
		_, err := h.cl.Retry(t.Context(), h.TaskID)
		expect(t, fmt.Sprint(err), strings.Contains(fmt.Sprint(err), "erased"), true)
		for name, s := range h.steps() {
			expect(t, "the erased value of "+name, string(s.Value), "")
		}
	})
}
