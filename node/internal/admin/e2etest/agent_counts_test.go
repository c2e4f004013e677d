//go:build e2e

package e2etest_test

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// Every node reports the same attempt counts for an agent after a restart, without counting twice.
func TestCountsSurviveRestarts(t *testing.T) {
	t.Parallel()
	c := realtime.Start(t, 3, nil)
	const completed, failed = 12, 3
	c.Register(c.Nodes[0], "a", "x:y")
	none := 0
	for i := range completed + failed {
		c.Submit(c.Nodes[i%3], api.TaskSpec{Action: "x", Target: "y", IdempotencyKey: fmt.Sprint(i), RetryPolicy: &api.RetryPolicy{MaxRetries: &none}})
		l, verdict := c.Lease(c.Nodes[i%3], "a", 10), "complete"
		if i%5 == 4 {
			verdict = "fail"
		}
		if v := c.Settle(c.Nodes[i%3], "a", l, verdict); v.Error != nil {
			t.Fatal(v.Error)
		}
	}
	counted := func(when string) (a api.Agent) {
		t.Helper()
		for _, n := range c.Nodes {
			c.Eventually(when+": counted", func() error {
				t, _ := realtime.CoreOf(n).Directory.Tracker.Of("a")
				if t.Completed != completed || t.Failed != failed || t.Lost != 0 {
					return fmt.Errorf("%s: %+v", n.NodeID(), t)
				}
				return nil
			})
		}
		a, err := c.Nodes[1].Agent(t.Context(), "a")
		if err != nil || a.Completed != completed || a.Failed != failed {
			t.Errorf("%s: %+v, %v", when, a, err)
		}
		return a
	}
	before := counted("at first")
	for range 2 {
		c.Close()
		c.Open(3, nil)
		if after := counted("started again"); after.Success != before.Success || after.MeasuredFrom.After(before.MeasuredFrom) && after.MeasuredBy == before.MeasuredBy {
			t.Errorf("%+v, before %+v", after, before)
		}
	}
}
