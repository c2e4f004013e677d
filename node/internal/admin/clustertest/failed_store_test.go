//go:build integration

package clustertest_test

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// A program that embeds a failed node may not close it for a long time. Its sessions would spin until then.
func TestFailedStoreMovesItsSessionsAway(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 1, DiskFaults: true}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		n := c.Follower(1)
		leaving := n.Router().Leaving
		n.InjectErrors(func(op errorfs.Op) error {
			if strings.Contains(op.Path, "/state") || op.Kind.ReadOrWrite() != errorfs.OpIsWrite {
				return nil
			}
			return syscall.EIO
		})
		c.Leader(1).MustSubmit(api.TaskSpec{Action: "build", Target: "go"})
		select {
		case <-leaving:
		case <-time.After(10 * time.Second):
			t.Error("the node does not ask its sessions to leave")
		}
		if n.ExitIfFailed() == nil {
			t.Error("the node has not failed")
		}
	})
}
