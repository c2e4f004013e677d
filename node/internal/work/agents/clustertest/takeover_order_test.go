//go:build integration

package clustertest_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// The new leader gives the failed node's agents time to reconnect, so the new tasks arrive before the backlog is queued.
func TestNewTasksDoNotOvertakeALoadingBacklog(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 3, Shards: 1}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		spec := func(target, priority, description string) api.TaskSpec {
			return api.TaskSpec{Action: "vet", Target: target, Priority: priority, Description: description}
		}
		failed := c.Leader(1)
		c.TransferLeader(0, c.Follower(1))
		c.Follower(1).MustRegister("a", "vet:*")
		for range 5 {
			failed.MustSubmitMany(1000, spec("go", "normal", "old"))
		}
		failed.MustSubmit(spec("go", "high", "old high"))
		c.Advance(time.Second) // tasks of one millisecond have no order
		failed.Kill()

		n := c.Leader(1)
		n.MustSubmit(spec("go", "normal", "new"))
		n.MustSubmit(spec("go", "high", "new high"))
		n.MustSubmit(spec("go", "critical", "new critical"))
		n.MustSubmit(spec("rust", "low", "new low"))
		for k, want := range []string{"new critical", "old high", "new high", "old", "old"} {
			l := n.MustLease("a")
			if l.Description != want {
				t.Errorf("lease %d is of the task %q, want %q", k, l.Description, want)
			}
			n.MustSettle("a", l, api.VerdictComplete)
		}
	})
}
