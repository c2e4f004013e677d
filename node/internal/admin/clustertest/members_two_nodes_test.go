//go:build integration

package clustertest_test

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestSecondNodeGetsAWarning(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		x, err := c.Admin.AddNode(t.Context(), "n2", "")
		if err != nil || !strings.Contains(x.WillHold.Hint, "stops if either fails") {
			t.Fatalf("%+v, %v", x.WillHold, err)
		}
		c.AwaitMembership(c.StartNode(), "member")
		if _, body := c.Nodes[0].Fetch("GET", "/v1/doctor", "", ""); !strings.Contains(body, "but the cluster has 2") || strings.Contains(body, "missing node") {
			t.Errorf("doctor: %s", body)
		}
	})
}
