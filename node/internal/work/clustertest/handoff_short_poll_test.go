//go:build integration

package clustertest_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// A lease request returns the task that it accepted, even if its wait ends before the commit.
func TestAcceptanceOutlastsTheWait(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		cl, receiver := c.ClientOf(c.Nodes[0]), c.Manifest("bob", "x:y")
		c.Register("ada", "x:y")
		id := c.Submit(api.TaskSpec{Action: "x", Target: "y", LeaseSeconds: 3600})
		epoch := c.Lease("ada").Epoch
		receiver.Handoffs = true
		if _, err := cl.Register(t.Context(), receiver); err != nil {
			t.Fatal(err)
		}
		c.Net.SetLatency(10 * time.Millisecond)
		if _, err := cl.Offer(t.Context(), api.Offer{TaskID: id, AgentID: "ada", Epoch: epoch, ToAgent: "bob"}); err != nil {
			t.Fatal(err)
		}
		for range 100 {
			got, err := cl.Lease(t.Context(), api.LeaseRequest{AgentID: "bob", WaitSeconds: 0.002})
			if err != nil {
				t.Fatal(err)
			}
			if len(got.Tasks) == 1 {
				return
			}
		}
		t.Fatalf("bob got no lease; the task's holder is %s", c.Task(id).AgentID)
	})
}
