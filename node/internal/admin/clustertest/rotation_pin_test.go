//go:build integration

package clustertest_test

import (
	"testing"

	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestPinnedClientOutlastsTheCertificateChain(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		pinned := c.ClientOf(c.Nodes[0])
		for range 12 {
			c.RotateKey()
			c.Nodes[0].Host.CloseConns()
			must(t, nodetest.Err(pinned.Cluster(t.Context())))
		}
	})
}
