//go:build integration

package clustertest_test

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestNodeHasItsOwnPeriodForDeadLetters(t *testing.T) {
	for name, x := range map[string]struct {
		tasks, deadLetters time.Duration
		kept, warns        bool
	}{
		"unset":   {time.Minute, 0, false, true},
		"longer":  {time.Minute, time.Hour, true, false},
		"forever": {time.Minute, -1, true, false},
		"shorter": {0, time.Minute, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			set := func(c *node.Config) { c.TaskRetention, c.DeadLetterRetention = x.tasks, x.deadLetters }
			nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2, Config: set}, func(t *testing.T, c *nodetest.Cluster) {
				expect(t, "the warning", strings.Contains(c.Log(), "--dead-letter-retention"), x.warns)
				c.Register("w", "job:x")
				id := c.Nodes[0].MustSubmit(api.TaskSpec{Action: "job", Target: "x", IdempotencyKey: "auto-1"}) // a chosen key would keep it
				c.Settle("w", c.Lease("w"), api.Settlement{Verdict: api.VerdictFail, NoRetry: true})
				c.Advance(3 * time.Minute)
				expect(t, "the dead letter is retained", isRetained(c, id), x.kept)
			})
		})
	}
}
