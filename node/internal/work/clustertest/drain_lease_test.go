//go:build integration

package clustertest_test

import (
	"context"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestDrainEndsTheWaitingLeaseCall(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 1}, func(t *testing.T, c *nodetest.Cluster) {
		finish := make(chan struct{})
		stop := c.StartWorker(c.Admin, client.WorkConfig{Manifest: c.Manifest("w", "do:it"), Concurrency: 2, Drain: time.Minute,
			Handler: func(context.Context, *client.Task) (any, error) {
				<-finish
				return nil, nil
			}})
		spec := api.TaskSpec{Action: "do", Target: "it", AttemptTimeoutSeconds: 3600} // the log records its leases
		running := c.Submit(spec)
		c.AwaitState(running, "running")
		c.Advance(time.Second)
		c.Go(func(context.Context) { c.ExpectCode("", stop()) })
		c.Advance(time.Second)

		later := c.Submit(spec)
		c.Advance(time.Second)
		if task := c.Task(later); task.Epoch != 0 {
			t.Errorf("the task was leased to a draining worker, with epoch %d", task.Epoch)
		}
		close(finish)
		c.AwaitState(running, "completed")
	})
}
