//go:build integration

package clustertest_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/problem"
)

// A child fails at any moment of a request to retry it, and its workflow receives that failure.
func TestRetryLeavesAChildThatFailsMeanwhile(t *testing.T) {
	const latency = time.Millisecond
	nodetest.Run(t, nodetest.Options{Shards: 1, Latency: latency}, func(t *testing.T, c *nodetest.Cluster) {
		codes := map[string]bool{}
		for lead := -10 * latency; lead < 20*latency; lead += latency {
			h := start(c)
			child := h.enter("ship", "1")
			var failure sync.WaitGroup
			failure.Go(func() {
				c.Advance(lead)
				child.fail("no")
			})
			c.Advance(-lead)
			_, err := c.ClientOf(c.Follower(1)).Retry(t.Context(), child.TaskID)
			failure.Wait()
			expect(t, fmt.Sprint("the child, if the request leads by ", lead), c.Task(child.TaskID).State, "failed")
			codes[problem.From(err).Code] = true
			h.cancel()
		}
		expect(t, "the refusals", fmt.Sprint(codes), "map[bad_state:true failure_handled:true]")
	})
}
