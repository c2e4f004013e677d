package node

import (
	"fmt"
	"testing"
)

// If the node that is to take over a removed node's replicas dies, the operator can cancel the
// removal without losing data.
func TestRemovalCanBeCanceled(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, func(cfg *Config) { quickHealth(cfg); cfg.Logger = memberLogger(t) })
	n, ctx := c.nodes[0], t.Context()
	c.eventually("placement", c.placed)
	dead := c.admit("n4")
	c.eventually("four nodes", c.placed)
	c.drop(dead)
	c.eventually("n4 to be unreachable", func() error {
		if x, err := c.info("n4"); err != nil || x.Reachable {
			return fmt.Errorf("reachable: %v, %v", x.Reachable, err)
		}
		return nil
	})
	if _, err := n.RemoveNode(ctx, "n2", "test"); err != nil {
		t.Fatal(err)
	}
	if _, err := n.DrainNode(ctx, "n4", "test"); code(err) != "membership_change_under_way" {
		t.Errorf("drain during a removal: %v", err)
	}
	if _, err := n.PromoteNode(ctx, "n2", "test"); err != nil {
		t.Fatal(err)
	}
	if _, err := n.RemoveNode(ctx, "n4", "test"); err != nil {
		t.Fatal(err)
	}
	c.eventually("n4 is gone", func() error { return c.isState("n4", "removed") })
	c.eventually("three nodes", c.placed)
	k := c.nodes[1].core.Load()
	if _, err := k.members.DropHere(ctx, 1); code(err) != "placed_here" { // as if requested by a deposed leader
		t.Errorf("dropping a placed replica: %v", err)
	}
	if err := c.isState("n2", "member"); err != nil {
		t.Error(err)
	}
}
