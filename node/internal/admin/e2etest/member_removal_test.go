//go:build e2e

package e2etest_test

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// If the node that is to take over a removed node's replicas dies, the operator can cancel the
// removal without losing data.
func TestRemovalCanBeCanceled(t *testing.T) {
	t.Parallel()
	c := realtime.Start(t, 3, func(cfg *node.Config) { realtime.QuickHealth(cfg); cfg.Logger = realtime.MemberLogger(t) })
	n, ctx := c.Nodes[0], t.Context()
	c.Eventually("placement", c.Placed)
	dead := c.Admit("n4")
	c.Eventually("four nodes", c.Placed)
	c.Drop(dead)
	c.Eventually("n4 to be unreachable", func() error {
		if x, err := c.Info("n4"); err != nil || x.Reachable {
			return fmt.Errorf("reachable: %v, %v", x.Reachable, err)
		}
		return nil
	})
	if _, err := n.RemoveNode(ctx, "n2", "test"); err != nil {
		t.Fatal(err)
	}
	if _, err := n.DrainNode(ctx, "n4", "test"); realtime.Code(err) != "membership_change_under_way" {
		t.Errorf("drain during a removal: %v", err)
	}
	if _, err := n.PromoteNode(ctx, "n2", "test"); err != nil {
		t.Fatal(err)
	}
	if _, err := n.RemoveNode(ctx, "n4", "test"); err != nil {
		t.Fatal(err)
	}
	c.Eventually("n4 is gone", func() error { return c.IsState("n4", "removed") })
	c.Eventually("three nodes", c.Placed)
	k := realtime.CoreOf(c.Nodes[1])
	if _, err := k.Members.DropHere(ctx, 1); realtime.Code(err) != "placed_here" { // as if requested by a deposed leader
		t.Errorf("dropping a placed replica: %v", err)
	}
	if err := c.IsState("n2", "member"); err != nil {
		t.Error(err)
	}
}
