package node

import (
	"errors"
	"slices"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// Every node lists a started but unadmitted node until it becomes a member.
func TestNotAdmittedIsShown(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, quickHealth)
	c.eventually("placement", c.placed)
	late := c.grow("n4")
	shown := func(n *Node) (listed, stated bool) {
		list, err := n.Nodes(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		v, err := n.Cluster(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return slices.ContainsFunc(list.Nodes, func(x api.ClusterNode) bool {
				return x.NodeID == "n4" && x.State == api.NotAdmitted && x.PeerAddr == late.PeerAddr()
			}), slices.ContainsFunc(v.Nodes, func(x api.NodeStatus) bool {
				return x.NodeID == "n4" && x.Role == "gateway" && x.State == "alive" && x.APIAddr == late.APIAddr()
			})
	}
	for _, n := range c.nodes[:3] {
		c.eventually("it is shown", func() error {
			if listed, stated := shown(n); !listed || !stated {
				return errors.New(n.NodeID() + " does not show it")
			}
			return nil
		})
	}
	if _, err := c.nodes[0].AddNode(t.Context(), "n4", "", ""); err != nil {
		t.Fatal(err)
	}
	c.eventually("it is a member", func() error { return c.isState("n4", "member") })
	if listed, _ := shown(c.nodes[0]); listed {
		t.Error("a member is shown as not admitted")
	}
}
