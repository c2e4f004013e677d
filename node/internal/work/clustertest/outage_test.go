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

// failInOutage ends the attempt with the failures of the named steps.
func (h holder) failInOutage(uncaught ...string) {
	h.c.T().Helper()
	if len(uncaught) > 0 {
		must(h.request(api.StepsRequest{Uncaught: uncaught}))(h.c.T())
	}
	h.settle(api.Settlement{Verdict: api.VerdictFail, Error: "503", NotDone: true, Outage: true})
}

// retriesInOutage fails the task and ends its backoff, up to limit times. It returns the number of retries.
func (h *holder) retriesInOutage(limit int) (retries int) {
	h.c.T().Helper()
	for h.failInOutage(); h.c.Task(h.TaskID).InBackoff && retries < limit; h.failInOutage() {
		h.again()
		retries++
	}
	return retries
}

func (h holder) why() string {
	w := must(h.cl.Why(h.c.T().Context(), h.TaskID))(h.c.T())
	return w.Summary + "\n" + strings.Join(w.Details, "\n")
}

func TestAnyRetryOptionAlsoAppliesInAnOutage(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		for name, x := range map[string]struct {
			policy  *api.RetryPolicy
			retries int
		}{"no option": {nil, 6}, "an empty policy": {&api.RetryPolicy{}, 6}, "the default value": {&api.RetryPolicy{MaxRetries: new(3)}, 3}} {
			spec := job
			spec.RetryPolicy = x.policy
			c.Submit(spec)
			h := take(c, "a", "run:job")
			expect(t, "the lease's format", h.LedgerFormat >= api.OutageFormat, true)
			h.save(value("plan", "1"))
			expect(t, name+": the retries", h.retriesInOutage(6), x.retries)
			expect(t, name+": the attempt", h.Attempt, x.retries+1)
			if x.retries > 3 {
				h.cancel()
			}
			must(h.cl.Fork(t.Context(), h.TaskID, api.ForkRequest{}))(t)
			fork := take(c, "a", "run:job")
			expect(t, name+": the retries of its fork", fork.retriesInOutage(6), x.retries)
			if x.retries > 3 {
				fork.cancel()
			}
		}
	})
}

func TestRetriesThatAreDeclaredLaterApplyInAnOutage(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		for declared, want := range map[int]int{1: 3, 5: 5} {
			target := fmt.Sprint("job", declared)
			c.Submit(api.TaskSpec{Action: "run", Target: target})
			h := take(c, target, "run:"+target)
			handler := api.Declaration{Action: "run", Target: target, RetryPolicy: &api.RetryPolicy{MaxRetries: &declared}}
			must(h.cl.DeclareHandlers(t.Context(), api.DeclareHandlersRequest{AgentID: h.agent, Declarations: []api.Declaration{handler}}))(t)
			c.Advance(time.Second)
			expect(t, target+": the retries", h.retriesInOutage(9), want)
		}
	})
}

func TestResumedEffectKeepsItsApproval(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		h.save(undo("charge"))
		charge := h.effect("charge", "o7")
		for _, want := range []int{3, 0, 0} {
			expect(t, "the effect's retries", charge.retriesInOutage(9), want)
			s := h.await("charge")
			expect(t, "the step", s.Outage && s.Retryable && s.ErrorCode == "failed", true)
			expect(t, "the effect's dead_letter", c.Task(charge.TaskID).DeadLetter, false)
			h.failInOutage("charge")
			h.again()
			expect(t, "the effect", h.call(payment("charge", "o7")), charge.TaskID)
			before := charge.Attempt
			charge.Lease = c.Lease(charge.agent)
			expect(t, "the resumed attempt", charge.Attempt, before+1)
		}
		charge.complete(`"receipt"`)
		expect(t, "the result", string(h.await("charge").Value), `"receipt"`)
		h.complete("1")
		c.VerifyLedgers()
	})
}

func TestResumedChildKeepsItsStepsAfterItsInputHasChanged(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		id := h.call(child("part", "0"))
		part := take(c, "b", "run:part")
		part.save(value("pay", "1"))
		for _, input := range []string{"1", "2"} {
			part.retriesInOutage(9)
			h.await("part")
			h.failInOutage("part")
			h.again()
			expect(t, "the child", h.call(child("part", input)), id)
			part.Lease = c.Lease(part.agent)
			expect(t, "its steps", part.names(), "pay")
		}
	})
}

func TestChildInheritsTheWaitForAnOutage(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		spec := job
		spec.RetryPolicy = &api.RetryPolicy{MaxRetries: new(5)}
		c.Submit(spec)
		h := take(c, "a", "run:job")
		waiting := child("waiting", "1")
		waiting.OutageWaitSeconds = 15
		h.save(waiting)
		part := take(c, "b", "run:part")
		expect(t, "the retries for 15 s", part.retriesInOutage(9), 4)
		h.save(child("saga", "2"))
		part = take(c, "b", "run:part")
		part.save(undo("hotel"), value("hotel", "1"))
		expect(t, "the saga's retries", part.retriesInOutage(9), 5)
		part.expectUndos("hotel")
		expect(t, "the saga's retryable", h.await("saga").Retryable, false)
	})
}

func TestPublishLeavesAFailureOpen(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		failure := api.StepRequest{Name: "model", Error: "503", Retryable: true, Outage: true}
		h := start(c)
		for _, later := range []api.StepRequest{{Name: "!publish:stage", Value: json.RawMessage(`{"stage":"idle"}`), Publish: true}, value("cleanup", "1")} {
			h.save(failure)
			c.Advance(time.Second)
			h.save(later)
			h.failInOutage("model")
			if later.Publish {
				h.again()
				expect(t, "the steps", h.names(), "")
				expect(t, "the lease's outage", h.KeptSteps.Outage, true)
			}
		}
		expect(t, "the state after another step", c.Task(h.TaskID).State, "failed")
		expect(t, "the remedy in "+h.why(), strings.Contains(h.why(), "outage_wait"), true)
	})
}

func TestRetryEndsABackoff(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		slow := child("part", "1")
		slow.Task.RetryPolicy = &api.RetryPolicy{InitialDelaySeconds: 600}
		h := start(c)
		h.save(slow)
		h.suspend(1, "part")
		part := take(c, "b", "run:part")
		bulk := func() {
			f := api.TaskFilter{Retrying: true}
			plan := must(h.cl.Bulk(t.Context(), f, api.BulkRequest{Verb: api.BulkRetry, DryRun: true}, nil))(t)
			done := must(h.cl.Bulk(t.Context(), f, api.BulkRequest{Verb: api.BulkRetry, Cutoff: plan.Cutoff}, nil))(t)
			expect(t, "the tasks of the bulk retry", done.Done, 1)
		}
		for name, retry := range map[string]func(){
			"the task":   func() { must(h.cl.Retry(t.Context(), part.TaskID))(t) },
			"its parent": func() { must(h.cl.Retry(t.Context(), h.TaskID))(t) },
			"a filter":   bulk,
		} {
			part.settle(api.Settlement{Verdict: api.VerdictFail, Error: "no"})
			expect(t, "the advice", strings.Contains(part.why(), "quorate task retry "+part.TaskID), true)
			retry()
			expect(t, "the state after a retry of "+name, c.Task(part.TaskID).State, "ready")
			part.Lease = c.Lease(part.agent)

			backoff := name + "/!try1"
			part.save(api.StepRequest{Name: backoff, Error: "503", DueInSeconds: new(600.0)})
			part.suspend(1, backoff)
			retry()
			expect(t, "the step's backoff after a retry of "+name, part.steps()[backoff].State, api.StepDone)
			part.Lease = c.Lease(part.agent)
			part.save(value(name, "1"))
		}
	})
}

func TestLeaseHasTheRecordedRequests(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		must(h.request(api.StepsRequest{Requests: []string{"a=1", "a=2"}}))(t)
		must(h.request(api.StepsRequest{Requests: []string{"b=3"}, Steps: []api.StepRequest{value("plan", "1")}}))(t)
		c.ExpectCode("invalid_step", nodetest.Err(h.request(api.StepsRequest{Requests: make([]string, api.MaxRecordedRequests+1)})))
		c.ExpectCode("invalid_step", nodetest.Err(h.request(api.StepsRequest{Requests: []string{strings.Repeat("x", api.MaxRecordedRequestBytes+1)}})))
		h.suspend(0)
		c.ExpectCode("stale_lease", nodetest.Err(h.request(api.StepsRequest{Requests: []string{"late=4"}})))
		c.RestartAll()
		h.Lease = c.Lease(h.agent)
		expect(t, "the requests", strings.Join(h.KeptSteps.Requests, " "), "a=1 a=2 b=3")
		expect(t, "the steps", h.names(), "plan")
	})
}

func TestRetriesInAnOutageDoNotOvertakeOtherWork(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 1}, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		h.save(value("plan", "1"))
		h.failInOutage()
		other := c.Submit(job)
		c.AwaitState(h.TaskID, "ready")
		expect(t, "the next task", c.Lease(h.agent).TaskID, other)
	})
}
