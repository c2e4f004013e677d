//go:build integration

package clustertest_test

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func (h holder) offerRevision(revision int, steps ...api.StepRequest) (api.StepPage, error) {
	return h.cl.SaveSteps(h.c.T().Context(), h.TaskID, api.StepsRequest{AgentID: h.agent, Epoch: h.Epoch, Revision: revision, Steps: steps})
}

func TestRunKeepsItsFirstRevision(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		c.ExpectCode("invalid_step", nodetest.Err(h.offerRevision(-1)))
		c.ExpectCode("invalid_step", nodetest.Err(h.offerRevision(1, value("a", "1"))))
		stale := h
		stale.Epoch++
		c.ExpectCode("stale_lease", nodetest.Err(stale.offerRevision(1)))

		c.Post("/v1/steps", fmt.Sprintf(`{"tasks":[{"task_id":%q,"agent_id":"a","epoch":%d,"revision":2}]}`, h.TaskID, h.Epoch))
		expect(t, "the response to a later offer", must(h.offerRevision(api.MaxRevision))(t).Revision, 2)
		expect(t, "steps", c.Task(h.TaskID).StepCount, 0)
		expectText(t, consolePage(c, "tasks/"+h.TaskID, nil), "<dt>Revision</dt><dd>2</dd>")

		h.settle(api.Settlement{Verdict: api.VerdictFail, Error: "step_differs: an older revision", NoRetry: true, Unreadable: true})
		expect(t, "the state without steps and without a matching worker", c.Task(h.TaskID).State, "submitted")
		expectText(t, fmt.Sprint(must(h.cl.Why(t.Context(), h.TaskID))(t)), "the run has revision 2")
		c.Post("/v1/tasks/"+h.TaskID+"/retry", "{}")
		expect(t, "the revision in the next lease", take(c, "b", "run:job").KeptSteps.Revision, 2)
	})
}

func TestRunWithACheckpointHasRevision0(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		c.Post("/v1/tasks/"+h.TaskID+"/checkpoint", fmt.Sprintf(`{"agent_id":"a","epoch":%d,"state":1}`, h.Epoch))
		expect(t, "revision", must(h.offerRevision(1))(t).Revision, 0)
	})
}
