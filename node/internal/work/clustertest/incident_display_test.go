//go:build integration

package clustertest_test

import (
	"fmt"
	"html"
	"net/url"
	"regexp"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// consoleBulk confirms and continues a bulk action as a browser without scripts does, and returns its last page.
func consoleBulk(c *nodetest.Cluster, query string) string {
	progress := regexp.MustCompile(`name="progress" value="([^"]*)`)
	form := must(url.ParseQuery(query + "&by=ann"))(c.T())
	page := consolePage(c, "bulk?"+query, nil)
	for progress.MatchString(page) {
		form.Set("progress", html.UnescapeString(progress.FindStringSubmatch(page)[1]))
		page = consolePage(c, "bulk", form)
	}
	return page
}

func TestConsoleFindsAndCountsTheTasksOfAnOutage(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("clerk", "place:order")
		fail := func(key, message string, final bool) string {
			id := c.Submit(api.TaskSpec{Action: "place", Target: "order", IdempotencyKey: key, Description: "for " + key, SessionID: "night"})
			c.Settle("clerk", c.Lease("clerk"), api.Settlement{Verdict: api.VerdictFail, Error: message, NoRetry: final})
			return id
		}
		odd := fail("error:a/b", "out of stock", true)
		for i := range 120 {
			fail(fmt.Sprint("order-", i), fmt.Sprintf("StepError: step 's%d' failed: GET /rates: timeout", i), true)
		}
		fail("later", "busy", false)
		expectText(t, consolePage(c, "", nil), "<b>121</b> failed", "120 tasks failed permanently", "Retry 120 tasks", "out of stock", "1 task is retrying")
		c.Advance(time.Minute)
		for term, want := range map[string]string{
			"error:a/b": "Failed permanently", odd[len(odd)-api.ShortIDLength:]: "Failed permanently",
			"for order-119": "1 task matches.", "“GET /rates: tim…”": ">120 tasks match.", "error:STOCK": "1 task matches.",
			"night": ">122 tasks match.", "session:night": ">122 tasks match.", "place:order": ">122 tasks match.",
			"since:1d": ">122 tasks match.", "since:5s": "No tasks match.", "since:noon": "is not a time",
			"state:retrying": "“busy”", "nothing": "No tasks match.", "clerk": ") clerk",
		} {
			expectText(t, term+" finds "+consolePage(c, "tasks?q="+url.QueryEscape(term), nil), want)
		}
		expectText(t, consoleBulk(c, "do=retry&state=dead_letters&error=timeout"), "120 tasks were retried.")
		expectText(t, consolePage(c, "", nil), "<b>1</b> failed")
		expectText(t, consoleBulk(c, "do=purge&state=dead_letters"), "1 task was purged.")
	})
}

func TestConsoleShowsTheCauseInAChild(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		h.save(child("part", "1"))
		part := take(c, "b", "run:part")
		part.save(api.StepRequest{Name: "charge", Tries: 3, Error: "KeyError: card\nTraceback (most recent call last):\n  shop.py, line 7"})
		part.fail("StepError: step 'charge' failed: KeyError: card")
		h.fail("StepError: step 'part' failed (failed): " + h.await("part").Error)
		for _, id := range []string{h.TaskID, part.TaskID} {
			expectText(t, consolePage(c, "tasks/"+id, nil), "<bdi>KeyError: card</bdi>", "the step <b>charge</b>", "after 3 tries", "shop.py, line 7</pre>")
		}
		expectText(t, consolePage(c, "tasks/"+part.TaskID, nil), "<h2>Input</h2>", "<b>3 tries</b>", "The step “charge” failed: <q>KeyError: card</q>")
	})
}

func TestConsoleShowsTheTracebackOfAHandler(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		h.save(child("part", "1"))
		part := take(c, "b", "run:part")
		piece := api.LogPiece{AgentID: "b", Epoch: part.Epoch, Text: "began\n--- uncaught error ---\nKeyError: card\n  shop.py, line 7\n", Last: true}
		must(c.Admin.AppendLog(t.Context(), part.TaskID, piece))(t)
		part.fail("KeyError: card")
		h.fail("StepError: step 'part' failed (failed): " + h.await("part").Error)
		for _, id := range []string{h.TaskID, part.TaskID} {
			expectText(t, consolePage(c, "tasks/"+id, nil), ">KeyError: card\n  shop.py, line 7</pre>")
		}
	})
}
