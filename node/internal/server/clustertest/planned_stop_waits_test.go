//go:build integration

package clustertest_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestPlannedStopDoesNotWaitForAnApproval(t *testing.T) {
	const action = `{"agent_id":"me","action":"deploy","target":"web","guarantee":"at_least_once","approval":{"approvers":1},"wait_seconds":30}`
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		result := make(chan error, 1)
		go func() { result <- sendOnce(t.Context(), c.HTTP(""), "POST", n.URL+"/v1/actions", action) }()
		c.Advance(time.Second)
		if len(result) > 0 {
			t.Fatalf("the declaration returned %v before the stop, want it to wait", <-result)
		}
		if took := timeStop(n); took > time.Second {
			t.Errorf("the stop took %v, want at most 1s", took)
		}
		if err := <-result; err != nil {
			t.Errorf("the declaration returned %v, want the decision %q", err, api.DecisionWait)
		}
	})
}

// The CLI requests /readyz to choose a node. A proxy without health checks never stops sending requests.
func TestPlannedStopDoesNotTakeAClientForABalancer(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Follower(1)
		c.Client(client.Config{URLs: []string{n.URL, c.Leader(1).URL}}).PreferReady(t.Context())
		if err := sendOnce(t.Context(), c.HTTP(""), "POST", n.URL+"/v1/tasks", plainTask, "X-Forwarded-Proto", "https"); err != nil {
			t.Fatal(err)
		}
		if took := timeStop(n); took > time.Second {
			t.Errorf("the stop took %v, want at most 1s", took)
		}
	})
}
