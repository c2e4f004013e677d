//go:build integration

package clustertest_test

import (
	"context"
	"testing"
	"time"

	"github.com/quorate/quorate/node/internal/admin/members"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/testhook"
)

func TestReplicaChangeBehindAStalledOneKeepsItsDeadline(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Follower(0)
		service := testhook.Service[*members.Members](n.Node)
		c.Partition(n)
		c.Go(func(ctx context.Context) {
			_, _ = service.DropHere(ctx, 1) // waits for a quorum
		})
		c.Advance(time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		c.ExpectCode("no_leader", nodetest.Err(service.DropHere(ctx, 1)))
	})
}
