//go:build integration

package clustertest_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// confirmed returns a request with the cutoff of a dry run, which must count want tasks.
func confirmed(t *testing.T, cl *client.Client, verb string, f api.TaskFilter, want int) api.BulkRequest {
	t.Helper()
	plan := must(cl.Bulk(t.Context(), f, api.BulkRequest{Verb: verb, All: true, DryRun: true}, nil))(t)
	expect(t, "the count of tasks to "+verb, plan.Matched, want)
	expect(t, "the number of examples", len(plan.Examples), min(want, api.MaxBulkExamples))
	return api.BulkRequest{Verb: verb, All: true, Cutoff: plan.Cutoff}
}

// expectBulk runs an operation. want has the number of tasks that are done, and then the skipped ones by code.
func expectBulk(t *testing.T, cl *client.Client, f api.TaskFilter, r api.BulkRequest, want string) {
	t.Helper()
	result := must(cl.Bulk(t.Context(), f, r, nil))(t)
	got := fmt.Sprint(result.Done)
	for _, s := range result.Skipped {
		got += fmt.Sprintf(" %s:%d", s.Code, s.Count)
	}
	expect(t, "the result of "+r.Verb, got, want)
}

func bulkOf(verb string) api.BulkRequest { return api.BulkRequest{Verb: verb, All: true} }

func TestBulkLeavesALaterFailureAlone(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		h.fail("down")
		failedAt := c.Task(h.TaskID).CompletedAt.UnixMilli()
		f := api.TaskFilter{Error: "down"}
		r := confirmed(t, c.Admin, api.BulkRetry, f, 1)
		start(c).fail("down")
		expectBulk(t, c.Admin, f, r, "1")
		h.Lease = c.Lease(h.agent)
		h.fail("down")
		id := must(ledger.ParseTaskID(h.TaskID))(t)
		c.Leader(id.Shard()).Kill()
		for _, r.Verb = range []string{api.BulkRetry, api.BulkDismiss, api.BulkPurge} {
			expectBulk(t, c.Admin, f, r, "0")
		}
		duplicate := &ledger.IfFinished{ByMillis: failedAt, Command: &ledger.Retry{ID: id}}
		late := c.Leader(id.Shard()).Router().Do(t.Context(), id.Shard(), []ledger.Command{duplicate})[0]
		expect(t, "the outcome of a late duplicate", late.Outcome.Code, ledger.BadState)
		expectBulk(t, c.Admin, f, bulkOf(api.BulkDismiss), "2")
		confirmed(t, c.Admin, api.BulkDismiss, f, 0)
	})
}

func TestBulkContinuesAfterAFailover(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		must(c.Admin.SubmitBatch(t.Context(), keyed("", 40)))(t)
		f := api.TaskFilter{Limit: 7}
		r := confirmed(t, c.Admin, api.BulkCancel, f, 40)
		later := c.Submit(job)
		page := must(c.Admin.BulkPage(t.Context(), f, r))(t)
		c.Leader(4).Kill()
		f.Cursor = page.NextCursor
		expectBulk(t, c.Admin, f, r, fmt.Sprint(40-page.Done))
		expect(t, "the later task", c.Task(later).State, "ready")
	})
}

func TestBulkOrdersDependencies(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		var after []string
		for _, spec := range keyed("", 12) {
			spec.After = after
			after = []string{c.Submit(spec)}
			c.Advance(time.Millisecond)
		}
		expectBulk(t, c.Admin, api.TaskFilter{Limit: 3}, bulkOf(api.BulkCancel), "12")
		c.Advance(time.Second)
		expectBulk(t, c.Admin, api.TaskFilter{Key: "k5"}, bulkOf(api.BulkRetry), "0 dependency_not_completed:1")
		expectBulk(t, c.Admin, api.TaskFilter{Limit: 3, States: []string{"cancelled"}}, bulkOf(api.BulkRetry), "12")
		c.Advance(time.Second)
		expect(t, "the last task", c.Task(after[0]).State, "submitted")
	})
}

func TestBulkObeysTheRetryRules(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		refunded := start(c)
		refunded.save(value("charge", "1"), outage("ship"))
		refunded.save(value("refund", "1"))
		refunded.raise("ship")
		expectBulk(t, c.Admin, api.TaskFilter{}, bulkOf(api.BulkRetry), "0 retry_needs_choice:1")

		h := start(c)
		card := h.effect("card", "")
		card.fail("down")
		h.await("card")
		wire := h.effect("wire", "wire")
		wire.fail("down")
		h.await("wire")
		h.fail("no")
		f := api.TaskFilter{Action: "pay"}
		expectBulk(t, c.Admin, f, bulkOf(api.BulkRetry), "1 failure_handled:1")
		h.Lease = c.Lease(h.agent)
		again := h.effect("wire", "wire")
		expect(t, "the retried payment", again.TaskID, wire.TaskID)
		expect(t, "the replaced payment", c.Task(card.TaskID).State, "failed")
		again.fail("down")
		h.await("wire")
		h.fail("no")

		r := confirmed(t, c.Admin, api.BulkRetry, f, 2)
		expectBulk(t, c.Admin, f, r, "1 failure_handled:1")
		h.Lease = c.Lease(h.agent)
		h.fail("before it reached the child")
		must(c.Admin.Bulk(t.Context(), f, r, nil))(t)
		expect(t, "the workflow after a repeat", c.Task(h.TaskID).State, "failed")
	})
}

func TestBulkPurgeRepeatsNoEffect(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		paid := h.effect("card", "invoice")
		paid.complete("1")
		h.await("card")
		expectBulk(t, c.Admin, api.TaskFilter{}, bulkOf(api.BulkPurge), "0 bad_state:1")
		h.fail("no")
		expectBulk(t, c.Admin, api.TaskFilter{Action: "pay"}, bulkOf(api.BulkPurge), "0 bad_state:1")
		expectBulk(t, c.Admin, api.TaskFilter{}, bulkOf(api.BulkPurge), "2")
		expect(t, "the dead letters", deadLetters(c), "")
		c.RestartAll()
		expect(t, "the task of the effect's key", c.Submit(*payment("card", "invoice").Task), paid.TaskID)
		c.VerifyLedgers()
	})
}

func TestBulkSearchNeverWidens(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		c.Submit(task("", "order-1"))
		c.Submit(api.TaskSpec{Action: "run", Target: "job", Description: "order-12"})
		expectBulk(t, c.Admin, api.TaskFilter{}, bulkOf(api.BulkCancel), "2")
		f := api.TaskFilter{Search: "order-1"}
		r := confirmed(t, c.Admin, api.BulkPurge, f, 1)
		expectBulk(t, c.Admin, f, r, "1")
		expectBulk(t, c.Admin, f, r, "0")
		expectBulk(t, c.Admin, f, bulkOf(api.BulkPurge), "1")
	})
}

func TestBulkRetryWaitsForTheQuota(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		must(c.Admin.SubmitBatch(t.Context(), keyed("web", 5)))(t)
		f := api.TaskFilter{FleetID: "web"}
		expectBulk(t, c.Admin, f, bulkOf(api.BulkCancel), "5")
		putQuota(c, "web", api.FleetQuota{MaxWaitingTasks: 3})
		c.Advance(5 * time.Second)
		r := confirmed(t, c.Admin, api.BulkRetry, f, 5)
		result, err := c.Client(client.Config{Patience: 3 * time.Second}).Bulk(t.Context(), f, r, nil)
		c.ExpectCode(exceeded, err)
		expect(t, "the retries within the quota", result.Done, 3)
		expectBulk(t, c.Admin, f, bulkOf(api.BulkCancel), "3")
		expectBulk(t, c.Admin, f, r, "2")
	})
}

func TestBulkChecksItsCallerAndRequest(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		must(c.Admin.SubmitBatch(t.Context(), append(keyed("web", 2), keyed("pay", 3)...)))(t)
		web := c.ClientIn("web", "ann", "submitter")
		var all api.TaskFilter
		r := confirmed(t, web, api.BulkCancel, all, 2)
		dry := must(web.BulkPage(t.Context(), api.TaskFilter{Limit: 1}, api.BulkRequest{Verb: r.Verb, All: true, DryRun: true}))(t)
		for name, x := range map[string]struct {
			f      api.TaskFilter
			r      api.BulkRequest
			status int
		}{
			"another fleet":      {api.TaskFilter{FleetID: "pay"}, r, 403},
			"purge":              {all, api.BulkRequest{Verb: api.BulkPurge, All: true, Cutoff: r.Cutoff}, 403},
			"no verb":            {all, api.BulkRequest{All: true, Cutoff: r.Cutoff}, 400},
			"no filter":          {all, api.BulkRequest{Verb: r.Verb, Cutoff: r.Cutoff}, 400},
			"no cutoff":          {all, bulkOf(r.Verb), 400},
			"a truncated cutoff": {all, api.BulkRequest{Verb: r.Verb, All: true, Cutoff: r.Cutoff[:20]}, 400},
			"a dry run's cursor": {api.TaskFilter{Cursor: dry.NextCursor}, r, 400},
			"last":               {api.TaskFilter{Last: 1}, r, 400},
			"a large page":       {api.TaskFilter{Limit: api.MaxPage + 1}, r, 400},
		} {
			_, err := web.BulkPage(t.Context(), x.f, x.r)
			if e, ok := errors.AsType[*api.Error](err); !ok || e.Status != x.status {
				t.Errorf("%s: got %v, want status %d", name, err, x.status)
			}
		}
		expectBulk(t, web, all, r, "2")
		expectBulk(t, web, all, bulkOf(api.BulkRetry), "2")
		expectBulk(t, c.Admin, all, bulkOf(api.BulkCancel), "5")
		expectBulk(t, c.ClientIn("web", "bob", "admin"), all, bulkOf(api.BulkPurge), "2")
	})
}

func TestBulkWorksDuringAnUpgrade(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2, MaxFormat: func(string) uint8 { return ledger.Format4 }}, func(t *testing.T, c *nodetest.Cluster) {
		must(c.Admin.SubmitBatch(t.Context(), keyed("", 5)))(t)
		expectBulk(t, c.Admin, api.TaskFilter{}, bulkOf(api.BulkCancel), "5")
		expectBulk(t, c.Admin, api.TaskFilter{}, bulkOf(api.BulkRetry), "5")
	})
}

// retriedFallback returns a workflow that has gone past the failure of card. Its fallback has failed too, and has paid
// after a retry. The new run has yet to reach the fallback.
func retriedFallback(t *testing.T, c *nodetest.Cluster) (h, card holder) {
	h = start(c)
	card = h.effect("card", "")
	card.fail("down")
	h.await("card")
	wire := h.effect("wire", "wire")
	wire.fail("down")
	h.await("wire")
	h.fail("no")
	must(c.Admin.Retry(t.Context(), wire.TaskID))(t)
	must(c.Admin.Approve(t.Context(), wire.TaskID, api.Judgement{By: "lead"}))(t)
	take(c, "bank", "pay:bank").complete("1")
	h.Lease = c.Lease(h.agent)
	return h, card
}

func TestHandledFailureStaysThroughRetries(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h, card := retriedFallback(t, c)
		h.fail("before it reached the fallback")
		c.RestartAll()
		expectBulk(t, c.Admin, api.TaskFilter{ID: card.TaskID}, bulkOf(api.BulkRetry), "0 failure_handled:1")
		expectBulk(t, c.Admin, api.TaskFilter{DeadLetters: true}, bulkOf(api.BulkRetry), "1")
		expect(t, "whether the replaced payment was rewound", h.steps()["card"].Unreached, false)
		c.VerifyLedgers()
	})
}

func TestHandledFailureThatEndsALaterRunNeedsAChoice(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		h, _ := retriedFallback(t, c)
		h.fail("KeyError: 'card'")
		expectBulk(t, c.Admin, api.TaskFilter{}, bulkOf(api.BulkRetry), "0 retry_needs_choice:2")
	})
}

func TestBulkCancelLeavesALaterRetryAlone(t *testing.T) {
	onFourShards(t, func(t *testing.T, c *nodetest.Cluster) {
		failed := start(c)
		failed.fail("down")
		id := c.Submit(job)
		var all api.TaskFilter
		r := confirmed(t, c.Admin, api.BulkCancel, all, 1)
		must(c.Admin.Retry(t.Context(), failed.TaskID))(t)
		expectBulk(t, c.Admin, all, r, "1")
		must(c.Admin.Retry(t.Context(), id))(t)
		c.RestartAll()
		expectBulk(t, c.Admin, all, r, "0")
		expectBulk(t, c.Admin, all, bulkOf(api.BulkCancel), "2")
	})
}

func TestBulkRetriesNoChildDuringAnUpgrade(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, MaxFormat: func(string) uint8 { return ledger.Format4 }}, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		card := h.effect("card", "")
		card.fail("down")
		h.await("card")
		h.effect("wire", "wire").complete("1")
		h.await("wire")
		h.complete("1")
		expectBulk(t, c.Admin, api.TaskFilter{DeadLetters: true}, bulkOf(api.BulkRetry), "0 retry_needs_choice:1")
		expect(t, "the replaced payment", c.Task(card.TaskID).State, "failed")
	})
}
