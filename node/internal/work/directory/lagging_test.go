package directory_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// A worker gives up on agent_not_registered, so a node that only lags must send it elsewhere.
func TestLaggingNodeDoesNotDenyARegistration(t *testing.T) {
	nodetest.Run(t, nodetest.Options{DiskFaults: true}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		leader := c.Nodes[0]
		lagging := c.Nodes[1]
		c.TransferLeader(0, leader)
		lagging.StallLog(time.Minute)
		for _, agent := range []string{"first", "second"} { // the first blocks the node's log
			if _, err := c.ClientOf(leader).Register(t.Context(), c.Manifest(agent, "echo:text")); err != nil {
				t.Fatal(err)
			}
		}
		var refusal api.Error
		status := lagging.FetchJSON(http.MethodPost, "/v1/leases", `{"agent_id":"second"}`, &refusal)
		if status != http.StatusServiceUnavailable || refusal.Retry != api.RetryLater {
			t.Errorf("a lease request at the lagging node got %d %v, want a temporary error", status, &refusal)
		}
	})
}
