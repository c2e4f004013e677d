package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/spec"
)

// Two of five nodes die in turn, and their replicas move without operator action. The cluster keeps
// working, and a returning node becomes a member again.
func TestTwoOfFiveNodesFail(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, func(cfg *Config) {
		quickHealth(cfg)
		cfg.RepairAfter, cfg.Logger = 500*time.Millisecond, memberLogger(t)
	})
	c.eventually("placement", c.placed)
	n4, n5 := c.admit("n4"), c.admit("n5")
	c.eventually("five voters of the control shard", func() error { return c.votersOfControl(5) })
	want := []string{c.submit(n4, api.TaskSpec{Action: "x", Target: "y", IdempotencyKey: "k"})}
	for left, n := range []*Node{n5, n4} {
		gone := n.NodeID()
		c.drop(n)
		c.eventually(gone+" is away", func() error { return c.isState(gone, "away") })
		c.eventually("its replicas are elsewhere", func() error {
			if err := c.placed(); err != nil {
				return err
			}
			return c.votersOfControl(3)
		})
		want = append(want, c.submit(c.nodes[left], api.TaskSpec{Action: "x", Target: "y"}))
	}
	c.register(c.nodes[0], "a", "x:y")
	var got []string
	for range want {
		got = append(got, c.lease(c.nodes[1], "a", 60).TaskID)
	}
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		t.Errorf("leased %q of %q", got, want)
	}
	c.grow("n5")
	c.eventually("n5 is back", func() error { return errors.Join(c.isState("n5", "member"), c.placed()) })
	for _, to := range []struct {
		change func(context.Context, string, string) (api.ClusterNode, error)
		state  string
	}{{c.nodes[0].MaintainNode, "maintenance"}, {c.nodes[1].PromoteNode, "member"}} {
		before, err := c.info("n5")
		if err != nil {
			t.Fatal(err)
		}
		if x, err := to.change(t.Context(), "n5", "ann"); err != nil || x.State != to.state || !slices.Equal(x.Shards, before.Shards) {
			t.Errorf("%+v, %v; had shards %v", x, err, before.Shards)
		}
	}
}

// votersOfControl returns an error unless the control shard has want voters.
func (c *testCluster) votersOfControl(want int) error {
	k := c.nodes[0].core.Load()
	p, _ := k.Placement(spec.ControlShard)
	if v, err := k.members.ViewShard(spec.ControlShard); err != nil || len(v.Voters) != want || len(p.Voters) != want {
		return fmt.Errorf("voters %x, placed %x: %v", v.Voters, p.Voters, err)
	}
	return nil
}

func (c *testCluster) drop(n *Node) {
	c.t.Helper()
	c.nodes = slices.DeleteFunc(c.nodes, func(x *Node) bool { return x == n })
	if err := n.Close(); err != nil {
		c.t.Error(err)
	}
}
