//go:build integration

package clustertest_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node/internal/nodetest"
)

// A node that is cut off after a crash has hashes of records that it cannot rebuild yet.
func TestVerifyBeforeReplay(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Follower(1)
		c.Advance(time.Second)
		n.Kill()
		c.Partition(n)
		n.Restart()
		if v, err := n.VerifyLedger(t.Context()); err != nil || !v.OK {
			t.Errorf("%+v, %v", v, err)
		}
		c.Heal()
		c.VerifyLedgers()
	})
}
