package guarantees_test

import (
	"testing"

	"github.com/quorate/quorate/node/internal/nodetest"
)

// A power cut discards every write that was not synced.
func TestPowerCutKeepsAcknowledgedTasksAndResults(t *testing.T) {
	nodetest.Run(t, nodetest.Options{DiskFaults: true}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("builder", "build:go")
		completed := c.Submit(buildTask)
		c.Leader(1).MustComplete("builder", c.Lease("builder"), `"built"`)
		waiting := c.Submit(buildTask)
		for _, n := range c.Nodes {
			n.PowerCut(nil)
		}
		for _, n := range c.Nodes {
			n.Restart()
		}
		c.AwaitReady()
		if task := c.Task(completed); task.State != "completed" || string(task.Result) != `"built"` {
			t.Errorf("the completed task is %s with the result %s", task.State, task.Result)
		}
		if l := c.Lease("builder"); l.TaskID != waiting {
			t.Errorf("leased %s, want the waiting task %s", l.TaskID, waiting)
		}
	})
}
