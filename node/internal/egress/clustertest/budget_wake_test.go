//go:build integration

package clustertest_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// A node that restarts between a refusal and the SDK's release no longer knows the limit, and the SDK's error names none.
func TestRaisedBudgetWakesATaskWhoseRefusalWasForgotten(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		putBudget := func(calls uint64) {
			if _, err := c.Admin.PutBudget(t.Context(), api.Budget{Name: "plan", Calls: calls}); err != nil {
				t.Fatal(err)
			}
		}
		putBudget(1)
		c.Register("worker", "do:it")
		release := func(reason string) (id string) {
			id = c.Submit(api.TaskSpec{Action: "do", Target: "it"})
			c.Settle("worker", c.Lease("worker"), api.Settlement{Verdict: api.VerdictRelease, Error: reason, RetryAfterSeconds: (24 * time.Hour).Seconds()})
			return id
		}
		other := release("the shop is closed")
		refused := release("a limit has refused a tool call")
		putBudget(2)
		c.Advance(10 * time.Second)
		for id, want := range map[string]string{refused: "ready", other: "submitted"} {
			if got, err := c.Admin.Task(t.Context(), id, 0); err != nil || got.State != want {
				t.Errorf("the task that was released with %q: got state %q and error %v, want %q", got.LastError, got.State, err, want)
			}
		}
	})
}
