//go:build integration

package clustertest_test

import (
	"fmt"
	"io"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// consolePage returns a page of the console. It posts the form, if there is one.
func consolePage(c *nodetest.Cluster, path string, form url.Values) string {
	t, browser, address := c.T(), c.NewHost().HTTP(), c.Nodes[0].URL+"/ui/"+path
	var body io.ReadCloser
	if form == nil {
		body = must(browser.Get(address))(t).Body
	} else {
		body = must(browser.PostForm(address, form))(t).Body
	}
	defer body.Close()
	return string(must(io.ReadAll(body))(t))
}

func expectText(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing from %.300q", part, text)
		}
	}
}

func TestConsoleShowsARunAndForksIt(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		h.save(value("model", fmt.Sprintf(`{"text":"%3000s","output":[{"call_id":"c1","name":"weather"}]}`, "")))
		h.save(value("tool/c1", "1"), child("part", "1"))
		take(c, "b", "run:part").fail("a handled error")
		h.await("part")
		must(h.cl.SaveSteps(t.Context(), h.TaskID, api.StepsRequest{AgentID: h.agent, Epoch: h.Epoch, Mismatched: []string{"model"}}))(t)
		must(h.signal("late", "1", ""))(t)
		c.Post("/v1/tasks/"+h.TaskID+"/logs", fmt.Sprintf(`{"agent_id":"a","epoch":%d,"text":"<a line>"}`, h.Epoch))
		h.complete("1")
		c.Advance(time.Minute)
		expect(t, "a handled failure to review", strings.Contains(consolePage(c, "", nil), "a handled error"), false)
		expectText(t, consolePage(c, "tasks/"+h.TaskID, nil), "<b>weather</b>", "&lt;a line&gt;", "<b>mismatched</b>", "Fork…", "ended without reading")
		expectText(t, fmt.Sprint(must(h.cl.Why(t.Context(), h.TaskID))(t)), `signals: "late#1"`, `arguments: "model"`, "strict mode")

		expectText(t, consolePage(c, "tasks/"+h.TaskID+"/fork", url.Values{"by": {"ann"}, "from_step": {"tool/c1"}}), "Forked from")
		fork := take(c, "a", "run:job")
		expect(t, "the copied step", fork.steps()["model"].State, api.StepDone)
		fork.fail("again")
		consolePage(c, "tasks/"+fork.TaskID+"/retry", url.Values{"by": {"ann"}, "from_step": {"model"}})
		expect(t, "the step to repeat", fork.steps()["model"].State, "")
	})
}

func TestApproverSeesSimilarEffects(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		first := h.save(payment("pay", ""))[0].TaskID
		second := h.save(payment("again", ""))[0].TaskID
		expectText(t, consolePage(c, "", nil), "It has the same input")
		expectText(t, consolePage(c, "tasks/"+second, nil), "It has the same input")
		expectText(t, fmt.Sprint(must(h.cl.Why(t.Context(), second))(t)), first)
	})
}
