//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestDamageFoundDuringShutdownIsRepaired(t *testing.T) {
	o := nodetest.Options{DiskFaults: true, Uncached: "n1", Config: func(cfg *node.Config) { cfg.TaskCacheBytes = 1 }}
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		n, other := c.Nodes[0], c.Nodes[1]
		submit := func() (ids []string) {
			for i := range 30 {
				ids = append(ids, other.MustSubmit(api.TaskSpec{Action: "build", Target: "go", IdempotencyKey: fmt.Sprint(i)}))
			}
			return ids
		}
		ids := submit()
		n.Restart() // moves the tasks into tables
		c.AwaitReady()

		// A running handler prolongs the shutdown.
		started, stopped := make(chan struct{}), make(chan struct{})
		hold, release := context.WithCancel(t.Context())
		defer release()
		c.Go(func(ctx context.Context) {
			_ = n.Node.Work(ctx, nodetest.Manifest("holder", 1, "hold:node"), func(context.Context, *client.Task) (any, error) {
				close(started)
				<-hold.Done()
				return nil, nil
			}) // ends with the node
		})
		other.MustSubmit(api.TaskSpec{Action: "hold", Target: "node"})
		<-started
		c.Go(func(context.Context) {
			defer close(stopped)
			n.Stop()
		})
		synctest.Wait()

		for _, path := range n.Files("state/*.sst") {
			n.FlipBit(path, 0)
		}
		submit() // each replica reads the keys
		synctest.Wait()
		release()
		<-stopped
		if !hasFile(n, "repair/pending.json") {
			t.Fatal("the node did not record the damage")
		}

		n.Restart()
		awaitRepair(c)
		expectTasks(c, ids)
		c.VerifyLedgers()
	})
}
