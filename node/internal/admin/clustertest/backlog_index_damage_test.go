//go:build integration

package clustertest_test

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestDroppedBacklogIndexNeedsNoRescue(t *testing.T) {
	withBacklog(t, 1, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		n.MustSubmitMany(indexedBacklog, randomReading(8))
		flipInTable(c, n, awaitBacklogIndex(c, n))
		c.AwaitReady()
		c.Advance(5 * time.Second) // the repair service has run
		expectBacklog(t, n, "a bit flip in the index")
		report, err := n.Doctor(t.Context())
		c.ExpectCode("", err)
		for _, check := range report.Checks {
			if check.Status == "fail" || strings.Contains(check.Hint, "rescue") {
				t.Errorf("doctor reports %+v, want no damage", check)
			}
		}
		if warnings := strings.Count(c.Log(), "dropped a damaged index"); warnings != 1 {
			t.Errorf("the log has %d warnings about the index, want 1", warnings)
		}
		if strings.Contains(c.Log(), "this node's data is damaged") {
			t.Error("the log reports damaged data, want only the warning")
		}
	})
}
