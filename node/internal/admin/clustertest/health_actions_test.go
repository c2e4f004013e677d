//go:build integration

package clustertest_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// A declared action without a lease, such as an idle LangGraph thread, is not reported as lacking a worker.
func TestIdleActionNeedsNoWorker(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		cl := c.ClientOf(c.Nodes[0])
		v := c.Nodes[0].ExpectDecision(api.ActionRequest{TaskSpec: api.TaskSpec{Action: "keep", Target: "thread"}, AgentID: "a"}, api.DecisionGo)
		if _, err := cl.Suspend(t.Context(), v.TaskID, api.SuspendRequest{AgentID: "a", Epoch: v.Epoch}); err != nil {
			t.Fatal(err)
		}
		c.Eventually("the action to count as delayed", func() error {
			status, err := cl.Cluster(t.Context())
			if want := []api.QueueStatus{{Capability: "keep:thread", Delayed: 1}}; err != nil || !slices.Equal(status.Queue, want) {
				return fmt.Errorf("%+v, %v", status.Queue, err)
			}
			return nil
		})
		report, err := cl.Doctor(t.Context())
		if err != nil || !slices.ContainsFunc(report.Checks, func(x api.DoctorCheck) bool { return x.Name == "execution" && x.Status == "ok" }) {
			t.Errorf("%+v, %v", report.Checks, err)
		}
	})
}
