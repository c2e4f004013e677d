//go:build integration

package clustertest_test

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// A limit is written to the control shard, and then to its home shard. The quorum is lost between the two.
func TestStoredLimitIsNotReportedAsNoEffect(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Latency: 20 * time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Leader(0)
		isStored := func() (stored bool) {
			n.Router().Control.View(func(c *control.Control) {
				stored = c.Resource(control.ResourceID{Kind: "limit", Fleet: api.DefaultFleet, Name: "half"}) != nil
			})
			return stored
		}
		c.Go(func(context.Context) {
			for !isStored() {
				time.Sleep(time.Millisecond) // polls in virtual time, well within the network's latency
			}
			for _, other := range c.Running(n) {
				other.Kill()
			}
		})
		var failure api.Error
		status := n.FetchJSON(http.MethodPut, "/v1/limits/half", `{"running":1}`, &failure)
		expect(t, "whether the request has failed", status >= http.StatusInternalServerError, true)
		expect(t, "the advice of "+failure.Code, failure.Retry, api.RetrySameKey)
	})
}
