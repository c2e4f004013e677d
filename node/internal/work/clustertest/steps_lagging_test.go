//go:build integration

package clustertest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// A retry changes the flags of steps without giving them new numbers, so a replica that lacks it looks current.
func TestLaggingReplicaHidesNoEffectFromARetry(t *testing.T) {
	nodetest.Run(t, nodetest.Options{DiskFaults: true}, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		for batch := range 6 { // the effect is on the second page of steps
			var steps []api.StepRequest
			for i := range 100 {
				steps = append(steps, value(fmt.Sprint("item-", batch, "-", i), "1"))
			}
			h.save(steps...)
		}
		h.save(value("judge", "1"))
		paid := h.pay("pay", "7")
		c.Advance(time.Second)

		lagging := c.Follower(1)
		lagging.StallLog(time.Minute)
		h.retry("the report failed", "judge")
		h.cl = c.ClientOf(lagging)

		expect(t, "the renamed effect", h.call(paying("charge", "7")), paid)
		c.Advance(time.Minute)
	})
}
