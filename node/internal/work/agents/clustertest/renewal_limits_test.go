//go:build integration

package clustertest_test

import (
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestRenewalAtAnotherNodeUsesNoOtherLimit(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 3}, func(t *testing.T, c *nodetest.Cluster) {
		m := c.Manifest("a", "review:it", "deploy:it")
		m.Capabilities[1].MaxConcurrent = 1
		c.ExpectCode("", nodetest.Err(c.Admin.Register(t.Context(), m)))
		c.Submit(api.TaskSpec{Action: "review", Target: "it", LeaseSeconds: 3600})
		review := c.Nodes[0].MustLease("a")
		c.ExpectCode("", nodetest.Err(c.Nodes[1].Renew(t.Context(), review.TaskID, api.Claim{AgentID: "a", Epoch: review.Epoch})))
		deploy := c.Submit(api.TaskSpec{Action: "deploy", Target: "it"})
		got, err := c.Nodes[1].Lease(t.Context(), api.LeaseRequest{AgentID: "a", WaitSeconds: 5})
		if err != nil || len(got.Tasks) != 1 || got.Tasks[0].TaskID != deploy {
			t.Errorf("got %+v and %v, want task %s", got.Tasks, err, deploy)
		}
	})
}
