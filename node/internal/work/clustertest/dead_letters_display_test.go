//go:build integration

package clustertest_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// withFailedPart starts a job whose child has failed, and returns the child's ID too.
func withFailedPart(c *nodetest.Cluster) (holder, string) {
	h := start(c)
	h.save(child("part", "1"))
	take(c, "b", "run:part").fail("the card was declined")
	return h, h.await("part").TaskID
}

// withUndoablePart starts a job that has completed a child with an undo step, and returns the child's ID too.
func withUndoablePart(c *nodetest.Cluster) (holder, string) {
	h := start(c)
	h.save(api.StepRequest{Name: "part" + api.UndoSuffix, Undo: true, Task: &api.TaskSpec{Action: "undo", Target: "part"}})
	h.save(child("part", "1"))
	take(c, "b", "run:part").complete("1")
	return h, h.await("part").TaskID
}

// failBecauseOf ends the task with the uncaught error of a step.
func (h holder) failBecauseOf(step string) {
	t := h.c.T()
	must(h.cl.SaveSteps(t.Context(), h.TaskID, api.StepsRequest{AgentID: h.agent, Epoch: h.Epoch, Uncaught: []string{step}}))(t)
	h.fail("the order failed")
}

func explanationOf(c *nodetest.Cluster, id string) string {
	w := must(c.Nodes[0].Why(c.T().Context(), id))(c.T())
	return w.Summary + "\n" + strings.Join(w.Details, "\n")
}

func doctorReport(c *nodetest.Cluster) string {
	return fmt.Sprint(must(c.Nodes[0].Doctor(c.T().Context()))(c.T()))
}

// expectReportedDeadLetters compares the status, the list, the metric and the doctor of a single node.
func expectReportedDeadLetters(c *nodetest.Cluster, want int) {
	t, n := c.T(), c.Nodes[0]
	t.Helper()
	expect(t, "the status's count", *must(n.Cluster(t.Context()))(t).DeadLetters, want)
	expect(t, "the list's length", len(must(n.Tasks(t.Context(), api.TaskFilter{DeadLetters: true}))(t).Tasks), want)
	expectText(t, n.Scrape(), fmt.Sprintf("\nquorate_l5_dead_letters %d\n", want))
	expect(t, "the doctor's warning", strings.Contains(doctorReport(c), "dead letters warn"), want > 0)
}

func TestConsoleRetriesOnlyUnhandledFailures(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
		paid, handled := withFailedPart(c)
		paid.save(value("wire", "1"))
		paid.complete("1")
		expectReportedDeadLetters(c, 0)
		expectText(t, explanationOf(c, handled), paid.TaskID+" has completed without it")

		refunded, _ := withFailedPart(c)
		refunded.save(value("refund", "1"))
		refunded.failBecauseOf("part")
		plain, part := withFailedPart(c)
		plain.failBecauseOf("part")
		expectReportedDeadLetters(c, 2)
		expectText(t, explanationOf(c, part), "task why "+plain.TaskID)
		expectText(t, explanationOf(c, plain.TaskID), "task retry "+plain.TaskID, "task dismiss "+plain.TaskID)
		expectText(t, consolePage(c, "", nil), "2 tasks failed permanently")
		expect(t, "a child among the dead letters", strings.Contains(consolePage(c, "tasks?state=dead_letters", nil), part), false)

		expectText(t, consoleBulk(c, "do=retry&state=failed"), "already handled by their workflow", "a choice on their own page")
		expect(t, "the handled child", c.Task(handled).State, "failed")
		expect(t, "the retried workflow", c.Task(plain.TaskID).State, "ready")
		expectReportedDeadLetters(c, 1)

		expectText(t, consolePage(c, "tasks/"+refunded.TaskID, nil), `name="force"`, "Dismiss…")
		consoleBulk(c, "do=dismiss&state=failed")
		expectReportedDeadLetters(c, 0)
		consolePage(c, "tasks/"+refunded.TaskID+"/retry", url.Values{"by": {"ann"}, "force": {"true"}})
		expect(t, "the forced workflow", c.Task(refunded.TaskID).State, "ready")
	})
}

func TestOlderFormatReportsEveryFailedTask(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, MaxFormat: func(string) uint8 { return 4 }}, func(t *testing.T, c *nodetest.Cluster) {
		h, _ := withFailedPart(c)
		h.fail("the order failed")
		expectReportedDeadLetters(c, 2)
		expectText(t, doctorReport(c), "may have handled the failure")
		expectText(t, consolePage(c, "", nil), "the order failed")
		expect(t, "an offer to retry the child", strings.Contains(consolePage(c, "", nil), "declined"), false)
	})
}

func TestStatusCountsTheDeadLettersOfAFleet(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		h, _ := withFailedPart(c)
		h.failBecauseOf("part")
		for range 2 {
			c.AwaitState(c.Submit(api.TaskSpec{FleetID: "web", Action: "a", Target: "b", Deadline: new(time.Now().Add(time.Second))}), "timed_out")
		}
		for fleet, want := range map[string]int{"": 3, api.DefaultFleet: 1, "web": 2, "other": 0} {
			status := must(c.ClientIn(fleet, "ann"+fleet, "admin").Cluster(t.Context()))(t)
			expect(t, "the count of fleet "+fleet, *status.DeadLetters, want)
		}
	})
}

func TestWhyFollowsARollback(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		h, _ := withUndoablePart(c)
		h.fail("out of stock")
		undo := take(c, "u", "undo:part")
		expectText(t, explanationOf(c, h.TaskID), "is undoing its steps because it failed: out of stock", "waits for undo:part", "task why "+undo.TaskID)
		undo.fail("the bank is closed")
		c.AwaitState(h.TaskID, "failed")
		expectText(t, explanationOf(c, h.TaskID), "stopped at task "+undo.TaskID, "task retry "+h.TaskID)
		expectText(t, explanationOf(c, undo.TaskID), "task why "+h.TaskID)
		expectText(t, consolePage(c, "tasks/"+h.TaskID, nil), "The failed undo task runs again")
		consolePage(c, "tasks/"+h.TaskID+"/retry", url.Values{"by": {"ann"}})
		take(c, "u", "undo:part").complete("1")
		c.AwaitState(h.TaskID, "rolled_back")
		expectText(t, explanationOf(c, h.TaskID), "out of stock", "repeats the undone effects")
		expectText(t, consolePage(c, "tasks/"+h.TaskID, nil), "<b>undone</b>", "started by a rollback", "The undone effects are repeated")
		expectReportedDeadLetters(c, 1)
		expectText(t, consolePage(c, "bulk?do=retry&state=dead_letters", nil), h.TaskID)
	})
}

func TestWhyShowsABackoffAndAMismatch(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		due := h.save(api.StepRequest{Name: "ship/!try2", Error: "no carrier", DueInSeconds: new(3600.0)})[0].DueAt
		h.suspend(1, "ship/!try2")
		expectText(t, explanationOf(c, h.TaskID), `next try of step "ship" at `+due.Format(time.RFC3339), "try 2 failed: no carrier")

		h = start(c)
		h.save(value("plan", "1"))
		h.settle(api.Settlement{Verdict: api.VerdictFail, Error: "step_differs: plan", NoRetry: true, Unreadable: true})
		expectText(t, explanationOf(c, h.TaskID), "waits for a worker whose code matches", "task retry "+h.TaskID+" --from-step")
		expectText(t, doctorReport(c), "task why "+h.TaskID)
		must(h.cl.RetryFrom(t.Context(), h.TaskID, "plan"))(t)
		expect(t, "a warning after the retry", strings.Contains(doctorReport(c), h.TaskID), false)
	})
}

func TestRetentionKeepsWhatARetryNeeds(t *testing.T) {
	short := func(c *node.Config) { c.TaskRetention, c.PresetRetention = time.Minute, time.Minute }
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 4, Config: short}, func(t *testing.T, c *nodetest.Cluster) {
		expectStored := func(want bool, ids ...string) {
			t.Helper()
			for i, id := range ids {
				_, err := c.Nodes[0].Task(t.Context(), id, 0)
				expect(t, fmt.Sprint("the presence of task ", i), err == nil, want)
			}
		}
		dead, failedPart := withFailedPart(c)
		dead.failBecauseOf("part")
		undone, undonePart := withUndoablePart(c)
		must(undone.cl.Cancel(t.Context(), undone.TaskID, "out of stock"))(t)
		c.Advance(2 * time.Minute)
		undo := take(c, "u", "undo:part")
		undo.complete("1")
		c.Advance(40 * time.Second)
		expectStored(true, dead.TaskID, failedPart, undone.TaskID, undonePart, undo.TaskID)
		consoleBulk(c, "do=dismiss&state=all&id="+dead.TaskID)
		c.Advance(time.Minute)
		expectStored(false, dead.TaskID, failedPart, undone.TaskID, undonePart, undo.TaskID)
	})
}

func TestRollbackOfAChildIsExplainedAndAnnounced(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
		receiver := c.NewReceiver()
		h := start(c)
		must(h.cl.AllowHost(t.Context(), must(url.Parse(receiver.URL))(t).Hostname()))(t)
		must(h.cl.PutWebhook(t.Context(), api.NewWebhook{Name: "pager", URL: receiver.URL, States: []string{"failed"}}))(t)
		h.save(child("part", "1"))
		part := take(c, "b", "run:part")
		part.save(value("hold", "1"))
		part.save(api.StepRequest{Name: "hold" + api.UndoSuffix, Undo: true, Task: &api.TaskSpec{Action: "undo", Target: "part"}})
		part.complete("1")
		h.await("part")
		h.fail("out of stock")
		c.Advance(10 * time.Second)
		expect(t, "the number of failure events", len(receiver.Deliveries()), 1)
		expectText(t, explanationOf(c, h.TaskID), "rolling_back: quorate task why "+part.TaskID)
		take(c, "u", "undo:part").fail("the bank is closed")
		expectText(t, explanationOf(c, h.TaskID), "failed: quorate task why "+part.TaskID)
	})
}
