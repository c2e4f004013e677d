//go:build integration

package clustertest_test

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// Any node finds a task by its idempotency key, within one fleet and also after it has left memory.
func TestListByIdempotencyKey(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		const key = "order 7/ü&"
		open := c.Submit(api.TaskSpec{Action: "vet", Target: "go", IdempotencyKey: key, SessionID: "s"})
		finished := c.Submit(api.TaskSpec{Action: "vet", Target: "go", IdempotencyKey: key, FleetID: "red"})
		red := c.ClientIn("red", "rita", "submitter")
		if _, err := red.Cancel(t.Context(), finished, ""); err != nil {
			t.Fatal(err)
		}
		expect := func(cl *client.Client, f api.TaskFilter, want ...string) {
			t.Helper()
			page, err := cl.Tasks(t.Context(), f)
			var got []string
			for _, task := range page.Tasks {
				got = append(got, task.TaskID)
			}
			if err != nil || !slices.Equal(got, want) || page.NextCursor != "" {
				t.Errorf("%+v: %v, %v; want %v", f, got, err, want)
			}
		}
		for range 2 {
			for _, n := range c.Nodes {
				cl := c.ClientOf(n)
				expect(cl, api.TaskFilter{IdempotencyKey: key}, open)
				expect(cl, api.TaskFilter{IdempotencyKey: key, FleetID: "red"}, finished)
				expect(cl, api.TaskFilter{IdempotencyKey: key, Action: "vet", Target: "go", SessionID: "s", States: []string{"ready"}}, open)
				for _, other := range []api.TaskFilter{{FleetID: "blue"}, {Action: "x"}, {Target: "x"}, {SessionID: "x"}, {States: []string{"failed"}}} {
					other.IdempotencyKey = key
					expect(cl, other)
				}
				expect(cl, api.TaskFilter{IdempotencyKey: "unused"})
			}
			expect(red, api.TaskFilter{IdempotencyKey: key}, finished)
			c.RestartAll()
		}
		_, err := red.Tasks(t.Context(), api.TaskFilter{IdempotencyKey: key, FleetID: "default"})
		c.ExpectCode("fleet_not_yours", err)
		_, err = red.Tasks(t.Context(), api.TaskFilter{IdempotencyKey: key, Last: 1})
		c.ExpectCode("bad_parameter", err)
	})
}
