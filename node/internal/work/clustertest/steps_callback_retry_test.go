//go:build integration

package clustertest_test

import (
	"encoding/json"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// startJob performs an effect inside a callback's function. Its input has the URL.
func (h holder) startJob(name string, cb api.SavedCallback) string {
	t := h.c.T()
	t.Helper()
	id := h.call(paying(name, string(must(json.Marshal(cb.URL))(t))))
	approver, _ := h.c.Nodes[0].ClientAs(api.NewToken{Name: "lead-" + id[len(id)-8:], Roles: []string{api.RoleApprover}})
	must(approver.Approve(t.Context(), id, api.Judgement{}))(t)
	take(h.c, "bank", "pay:bank").complete(`"receipt"`)
	h.await(name)
	return id
}

// decline finishes a callback's function, reads a negative answer and fails the task.
func (h holder) decline(name string, cb api.SavedCallback) {
	h.save(value(name, "null"))
	expect(h.c.T(), "the call", callBack(h.c.Nodes[0], cb.URL, `"declined"`), "200")
	h.save(waitFor(cb, 1))
	h.fail("declined")
}

func TestCallbackIsRepeatedAfterAnUndo(t *testing.T) {
	onSecureShards(t, func(t *testing.T, c *nodetest.Cluster) {
		for _, x := range []struct {
			undone string
			effect bool
		}{{"order", false}, {"order", true}, {"order/start", true}} {
			h := start(c)
			var urls, jobs []string
			for range 2 {
				if x.undone == "order" {
					h.save(undo(x.undone))
				}
				cb := h.openCallback("order")
				expect(t, "the signals of a new job", h.received(cb), "")
				if x.undone != "order" {
					h.save(undo(x.undone))
				}
				if x.effect {
					jobs = append(jobs, h.startJob("order/start", cb))
				}
				h.decline("order", cb)
				h.expectUndos(x.undone)
				h.again()
				expect(t, "the steps after the retry", h.names(), "")
				expect(t, "the old URL", callBack(c.Nodes[0], cb.URL, `"late"`), "404 callback_not_found")
				urls = append(urls, cb.URL)
			}
			distinct(t, append(urls, jobs...)...)
			h.complete("1")
			expect(t, "the unread signals", c.Task(h.TaskID).UnreadSignals, 0)
		}
		c.VerifyLedgers()
	})
}

func TestCallbackIsKeptOrRepeatedAsAWhole(t *testing.T) {
	onSecureShards(t, func(t *testing.T, c *nodetest.Cluster) {
		for from, kept := range map[string]bool{"": true, "later": true, "order": false, "order/send": false, "order/!callback": false, "plan": false} {
			for _, fork := range []bool{false, true} {
				h := start(c)
				h.save(value("plan", "1"))
				old := h.openCallback("order")
				h.save(value("order/prepare", "1"), value("order/send", "1"), value("order", "null"), value("later", "1"))
				h.decline("order", old)
				if fork {
					h.TaskID = must(h.cl.Fork(t.Context(), h.TaskID, api.ForkRequest{FromStep: from}))(t).TaskID
				} else {
					must(h.cl.RetryFrom(t.Context(), h.TaskID, from))(t)
				}
				h.Lease = c.Lease(h.agent)
				steps, now := h.steps(), h.openCallback("order")
				for _, name := range []string{"order", "order/prepare", "order/!callback", waitFor(old, 1).Name} {
					if _, has := steps[name]; has != kept {
						t.Errorf("from %q, fork %v: has step %q: %v, want %v", from, fork, name, has, kept)
					}
				}
				want := "200"
				if fork && kept { // it reaches the original
					want = "409 task_finished"
				}
				expect(t, "a call after starting from "+from, callBack(c.Nodes[0], now.URL, `"accepted"`), want)
				h.complete("1")
			}
		}
		c.VerifyLedgers()
	})
}

func TestCallbackWhoseFunctionHasNotSucceeded(t *testing.T) {
	onSecureShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		first := h.openCallback("order")
		failure := api.StepRequest{Name: "order", Error: "down", Retryable: true}
		must(h.request(api.StepsRequest{Steps: []api.StepRequest{failure}, Uncaught: []string{"order"}}))(t)
		h.settle(api.Settlement{Verdict: api.VerdictFail, Error: `step "order" failed`})
		h.Lease = c.Lease(h.agent)
		expect(t, "the steps of the next attempt", h.names(), "order/!callback")

		forked := h
		forked.TaskID = must(h.cl.Fork(t.Context(), h.TaskID, api.ForkRequest{}))(t).TaskID
		expect(t, "the steps of a fork during the function", forked.names(), "")
		forked.cancel()

		h.save(failure)
		h.fail(`step "order" failed`)
		h.again()
		second := h.openCallback("order")
		distinct(t, first.URL, second.URL)

		h.startJob("order/start", second)
		h.save(failure)
		h.fail(`step "order" failed`)
		h.again()
		expect(t, "the URL after a failure behind an effect", h.openCallback("order").URL, second.URL)
	})
}

func TestCallbackStaysWithItsEffect(t *testing.T) {
	onSecureShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h, ctx := start(c), t.Context()
		h.save(undo("stock"), value("stock", "1"))
		cb := h.openCallback("order")
		job := h.startJob("order/start", cb)
		h.save(value("order", "null"), waitFor(cb, 1))
		h.suspend(1, waitFor(cb, 1).Name)
		before := h.names()
		for _, from := range []string{"stock", "order/!callback", "order/start", "order"} {
			c.ExpectCode("retry_needs_choice", nodetest.Err(h.cl.RetryFrom(ctx, h.TaskID, from)))
			c.ExpectCode("retry_needs_choice", nodetest.Err(h.cl.Fork(ctx, h.TaskID, api.ForkRequest{FromStep: from})))
		}
		expect(t, "the steps after the refusals", h.names(), before)

		must(h.cl.RetryFrom(ctx, h.TaskID, waitFor(cb, 1).Name))(t)
		h.Lease = c.Lease(h.agent)
		h.decline("order", cb)
		h.expectUndos("stock")
		c.ExpectCode("retry_needs_choice", nodetest.Err(h.cl.Retry(ctx, h.TaskID)))
		c.ExpectCode("retry_needs_choice", nodetest.Err(h.cl.Fork(ctx, h.TaskID, api.ForkRequest{})))

		must(h.cl.ForceRetry(ctx, h.TaskID))(t)
		h.Lease = c.Lease(h.agent)
		expect(t, "the URL after a forced retry", h.openCallback("order").URL, cb.URL)
		expect(t, "the effect", h.call(paying("order/start", string(must(json.Marshal(cb.URL))(t)))), job)
		expect(t, "the signals", h.received(cb), `"declined"`)
		c.VerifyLedgers()
	})
}
