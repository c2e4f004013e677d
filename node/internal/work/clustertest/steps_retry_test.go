//go:build integration

package clustertest_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// deadLetters returns the IDs of the dead letters, and checks the shards' counts.
func deadLetters(c *nodetest.Cluster) string {
	t := c.T()
	t.Helper()
	c.Advance(time.Second)
	var ids []string
	for _, x := range must(c.Admin.Tasks(t.Context(), api.TaskFilter{DeadLetters: true}))(t).Tasks {
		ids = append(ids, x.TaskID)
	}
	count := 0
	for shard := uint32(1); shard <= 4; shard++ {
		c.Leader(shard).Router().TaskShard(shard).View(func(x *ledger.Tasks) { count += int(must(x.DeadLetters())(t)) })
	}
	expect(t, "the count of dead letters", count, len(ids))
	return strings.Join(ids, " ")
}

func outage(name string) api.StepRequest {
	return api.StepRequest{Name: name, Error: "down", Retryable: true}
}

// raise ends the attempt with the retryable error of a step.
func (h holder) raise(name string) {
	h.c.T().Helper()
	must(h.request(api.StepsRequest{Uncaught: []string{name}}))(h.c.T())
	h.settle(api.Settlement{Verdict: api.VerdictFail, Error: "down"})
}

func TestUncaughtErrorUsesTheTasksAttempts(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		h.save(value("plan", "1"), outage("caught"))
		for attempt := range 4 {
			if attempt > 0 {
				h.Lease = c.Lease(h.agent)
			}
			expect(t, "the steps", h.names(), "caught plan")
			h.save(api.StepRequest{Name: "send/!try1", Error: "down", DueInSeconds: new(2.0)})
			expect(t, "the backoff", h.await("send/!try1").State, "done")
			h.save(outage("send"))
			h.raise("send")
		}
		expect(t, "the dead letters", deadLetters(c), h.TaskID)
		must(h.cl.Dismiss(t.Context(), h.TaskID))(t)
		expect(t, "the dead letters after the dismissal", deadLetters(c), "")
		h.again()
		h.fail("no")
		c.RestartAll()
		expect(t, "the dead letters after the next failure", deadLetters(c), h.TaskID)
	})
}

func TestStepsAfterAFailureNeedAChoice(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		inner := h.enter("order", "1")
		inner.save(value("charge", "1"), outage("ship"))
		inner.save(value("refund", "1"))
		inner.raise("ship")
		expect(t, "the child, with attempts left,", h.await("order").ErrorCode, "failed")
		h.fail("no")
		for _, id := range []string{h.TaskID, inner.TaskID} {
			_, err := h.cl.Retry(t.Context(), id)
			c.ExpectCode("retry_needs_choice", err)
			expect(t, "whether the error names the refund", strings.Contains(err.Error(), "ran: refund"), true)
			c.ExpectCode("retry_needs_choice", nodetest.Err(h.cl.Fork(t.Context(), id, api.ForkRequest{})))
		}
		must(h.cl.ForceRetry(t.Context(), inner.TaskID))(t)
		expect(t, "the child's steps", inner.names(), "charge")
		expect(t, "the workflow", c.Task(h.TaskID).State, "ready")
	})
}

func TestRetryActsOnTheWorkflow(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		for first := range 3 {
			h := start(c)
			inner := h.enter("order", "1")
			card := inner.effect("card", "")
			card.fail("down")
			inner.await("card")
			wire := inner.effect("wire", "wire"+h.TaskID)
			wire.fail("down")
			inner.await("wire")
			inner.fail("no")
			h.await("order")
			h.fail("no")
			expect(t, "the dead letters", deadLetters(c), h.TaskID)
			c.ExpectCode("failure_handled", nodetest.Err(h.cl.Retry(t.Context(), card.TaskID)))

			must(h.cl.Retry(t.Context(), []string{h.TaskID, inner.TaskID, wire.TaskID}[first]))(t)
			if first > 0 {
				must(h.cl.Retry(t.Context(), h.TaskID))(t)
			}
			h.Lease = c.Lease(h.agent)
			next := h.enter("order", "1")
			expect(t, "the retried child", next.TaskID, inner.TaskID)
			expect(t, "the handled failure", next.save(payment("card", ""))[0].State, "failed")
			repeated := next.effect("wire", "wire"+h.TaskID)
			expect(t, "the retried effect", repeated.TaskID, wire.TaskID)
			repeated.complete("1")
			next.complete("1")
			h.complete("1")
			c.ExpectCode("failure_handled", nodetest.Err(h.cl.Retry(t.Context(), card.TaskID)))
		}
	})
}

func TestDetachedChildIsItsOwnWorkflow(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		mail := child("mail", "1")
		mail.Detached = true
		id := h.call(mail)
		h.complete("1")
		take(c, "b", "run:part").fail("no")
		expect(t, "the dead letters", deadLetters(c), id)
		expect(t, "the retried child", must(h.cl.Retry(t.Context(), id))(t).State, "ready")
	})
}

func TestDeployKeepsSavedCalls(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		unkeyed := h.pay("pay", `{"sum":5}`)
		keyed := h.call(payment("tip", "k"))
		writer := h.call(child("write", `"old prompt"`))
		expect(t, "the effect with a new field", h.call(paying("pay", `{"gift":false,"sum":5}`)), unkeyed)
		c.ExpectCode("step_differs", nodetest.Err(h.try(child("write", `"new prompt"`))))

		must(h.request(api.StepsRequest{Code: "v2"}))(t)
		expect(t, "the child with an edited prompt", h.call(child("write", `"new prompt"`), "write"), writer)
		c.ExpectCode("step_differs", nodetest.Err(h.try(paying("pay", `{"sum":6}`))))
		c.ExpectCode("step_differs", nodetest.Err(h.try(payment("tip", "other"))))
		for _, name := range []string{"tip", "renamed"} {
			changed := payment(name, "k")
			changed.Task.Input = json.RawMessage(`{"gift":false}`)
			expect(t, "the effect with the same key, as "+name, h.call(changed, "tip"), keyed)
		}
	})
}

// The step that replaces a caught failure may have taken effect, although it has failed or was never saved.
func TestRetryKeepsACaughtFailure(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		h.save(outage("card"))
		h.cancel()
		h.again()
		expect(t, "the steps after a cancellation", h.names(), "card")
		h.save(outage("wire"))
		must(h.request(api.StepsRequest{Uncaught: []string{"wire"}}))(t)
		h.retry("down", "")
		expect(t, "the steps after the second failure", h.names(), "card")
	})
}

func TestRetryFromARefundedEffectIsRefused(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		h.pay("charge", "1")
		h.save(outage("ship"))
		h.settle(api.Settlement{Verdict: api.VerdictFail, Error: "cannot order: step 'ship' failed"})
		h.Lease = c.Lease(h.agent)
		expect(t, "the steps after a quoted error", h.names(), "charge")
		h.save(outage("ship"))
		h.pay("refund", "2")
		h.raise("ship")
		c.ExpectCode("retry_needs_choice", nodetest.Err(h.cl.RetryFrom(t.Context(), h.TaskID, "charge")))
		must(h.cl.RetryFrom(t.Context(), h.TaskID, "ship"))(t)
	})
}
