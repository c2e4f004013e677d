//go:build integration

package clustertest_test

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestRejoinWhenTheVolumeReturns(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	nodetest.Run(t, pods(3, nil), func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		ids, n := writeEveryShard(c), c.Nodes[2]
		for range 2 { // the volume is first a founder's, then that of a node that joined
			n.Stop()
			volume := n.FS
			n.FS = vfs.NewMem()
			n.Restart()
			c.Eventually("the node without its volume", func() error { return probe(n) })
			n.Stop()
			n.FS = volume
			n.Restart()
			awaitRepair(c)
			c.Eventually("the node with its volume", func() error { return probe(n) })
		}
		c.Admin = c.Client(client.Config{Patience: time.Minute})
		c.Nodes[0].Kill()
		c.AwaitReady()
		expectTasks(c, ids)
	})
}

func TestDoctorNamesADamagedMajority(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 1}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		for _, n := range c.Nodes[1:] {
			n.Stop()
			damageFile(t, n, "marks", "flip")
			n.MayFail = true
		}
		for _, n := range c.Nodes[1:] {
			n.Restart()
		}
		c.Advance(10 * time.Second)
		expectDamageCheck(t, c.Nodes[0], "damaged or missing data: n2, n3")
		for _, n := range c.Nodes {
			expectDamageCheck(t, n, "restore --from-survivor")
		}
	})
}
