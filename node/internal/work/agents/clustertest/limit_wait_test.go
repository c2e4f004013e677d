//go:build integration

package clustertest_test

import (
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// Virtual time advances only while every goroutine is blocked, so a poll that spins makes this test time out.
func TestPollsSleepAtACapabilityLimit(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 3}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		m := c.Manifest("a", "deploy:it")
		m.Capabilities[0].MaxConcurrent = 1
		c.ExpectCode("", nodetest.Err(c.Admin.Register(t.Context(), m)))
		c.Submit(api.TaskSpec{Action: "deploy", Target: "it"})
		first := n.MustLease("a")
		second := c.Submit(api.TaskSpec{Action: "deploy", Target: "it"})
		leased := make(chan string, 2)
		var polls sync.WaitGroup
		for range cap(leased) {
			polls.Go(func() {
				got, err := n.Lease(t.Context(), api.LeaseRequest{AgentID: "a", WaitSeconds: 20})
				if err != nil {
					t.Errorf("poll: %v", err)
				}
				for _, l := range got.Tasks {
					leased <- l.TaskID
				}
			})
		}
		c.Advance(10 * time.Second)
		if len(leased) != 0 {
			t.Errorf("the agent got %d tasks at its limit, want none", len(leased))
		}
		c.ExpectCode("", nodetest.Err(n.Settle(t.Context(), "a", []api.Settlement{{TaskID: first.TaskID, Epoch: first.Epoch, Verdict: api.VerdictComplete}})))
		polls.Wait()
		if count := len(leased); count != 1 || <-leased != second {
			t.Errorf("the waiting polls got %d tasks, want only %s", count, second)
		}
	})
}
