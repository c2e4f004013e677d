//go:build integration

package clustertest_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// Each agent gets exactly the tasks that name it, including an agent that fails all of them and backs off.
func TestAffinityKeyNamesTheAgent(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		agents := []string{"good", "other", "broken"}
		for i, id := range agents {
			workAt(c, i, c.Manifest(id, "do:it"), func(*client.Task) error {
				if id == "broken" {
					return errors.New("command not found")
				}
				return nil
			})
		}
		c.Advance(settleTime)
		submit := func(agent string) string {
			return c.Submit(api.TaskSpec{Action: "do", Target: "it", Affinity: api.AgentAffinity + agent, AffinityWaitSeconds: 3600, RetryPolicy: &api.RetryPolicy{MaxRetries: new(int)}})
		}
		for range 2 { // in the second round, the broken agent is backing off from the start
			named := map[string]string{}
			for range 4 * api.RestAfter {
				for _, id := range agents {
					named[submit(id)] = id
				}
			}
			c.Advance(30 * time.Second) // the pauses of a backoff add up to an hour
			for id, agent := range named {
				if task, err := c.Admin.Task(t.Context(), id, 0); err != nil || task.CompletedAt == nil || task.AgentID != agent {
					t.Fatalf("a task for %s is %s at %q: %v", agent, task.State, task.AgentID, err)
				}
			}
		}
		id := submit("unregistered")
		c.AwaitState(id, "completed")
	})
}
