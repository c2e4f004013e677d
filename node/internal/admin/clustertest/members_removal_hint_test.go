//go:build integration

package clustertest_test

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/problem"
)

// An operator removes a running node by mistake, which blocks the removal of the dead one.
func TestRefusedRemovalNamesTheRemovalToCancel(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		change := func(verb, id string) error { return nodetest.Err(c.Admin.ChangeNode(t.Context(), id, verb)) }
		c.AwaitPlacement()
		c.Nodes[2].Kill()
		c.Advance(time.Minute)
		c.ExpectCode("", change("remove", "n2"))
		err := change("remove", "n3")
		c.ExpectCode("too_few_nodes_left", err)
		if hint := problem.From(err).Hint; !strings.Contains(hint, "`quorate node promote n2`") {
			t.Errorf("the hint is %q, want it to cancel the removal of n2", hint)
		}
		c.ExpectCode("", change("promote", "n2"))
		c.ExpectCode("", change("remove", "n3"))
		c.AwaitMembership(c.Nodes[2], "removed")
	})
}
