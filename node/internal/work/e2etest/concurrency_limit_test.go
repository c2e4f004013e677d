//go:build e2e

package e2etest_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// A lease counts against an agent's concurrency limit until it expires, even if the node that
// granted it has died or restarted.
func TestConcurrencyLimitSurvivesNodeLoss(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		name  string
		again bool // restart the node
		at    int  // node that the agent uses next: 0 the lost one, 1 the shard's leader, 2 the third
	}{{"killed, at the leader", false, 1}, {"killed, at a third node", false, 2}, {"started again, there", true, 0}, {"started again, at the leader", true, 1}} {
		t.Run(x.name, func(t *testing.T) {
			t.Parallel()
			var configs []node.Config
			c := realtime.Start(t, 3, func(cfg *node.Config) {
				cfg.Shards = 1
				configs = append(configs, *cfg)
			})
			lead, lost, third := roles(c, 1)
			order := []int{lost, lead, third}
			m := realtime.Manifest("a", 1, "vet:go")
			m.Capabilities[0].MaxConcurrent = 1
			if _, err := c.Nodes[lead].Register(t.Context(), m); err != nil {
				t.Fatal(err)
			}
			for range 3 {
				c.Submit(c.Nodes[lead], api.TaskSpec{Action: "vet", Target: "go", LeaseSeconds: 4})
			}
			first := c.Lease(c.Nodes[lost], "a", 10)
			if err := c.Nodes[lost].Close(); err != nil {
				t.Fatal(err)
			}
			c.Eventually("the leader to lose the connection", func() error {
				if realtime.CoreOf(c.Nodes[lead]).Peers.Up(realtime.CoreOf(c.Nodes[lost]).ID.RaftID) {
					return errors.New("connected")
				}
				return nil
			})
			if x.again {
				cfg := configs[lost]
				cfg.Join = []string{c.Nodes[lead].GossipAddr(), c.Nodes[third].GossipAddr()}
				n, err := node.Open(cfg)
				if err != nil {
					t.Fatal(err)
				}
				c.Nodes[lost] = n
				c.Eventually("the node to be ready", n.Ready)
			}
			for _, n := range c.Nodes {
				realtime.CoreOf(n).Agents.Holds.ForgetPromises()
			}
			n := c.Nodes[order[x.at]]
			var next api.Lease
			c.Eventually("another lease", func() error {
				ls, err := n.Lease(t.Context(), api.LeaseRequest{AgentID: "a", WaitSeconds: 60})
				if err == nil && len(ls.Tasks) == 0 {
					err = errors.New("none")
				}
				if err == nil {
					next = ls.Tasks[0]
				}
				return err
			})
			if v := c.Settle(n, "a", first, "fail"); v.Error == nil || v.Error.Code != "stale_lease" {
				t.Errorf("%s was leased while %s was held: %+v", next.TaskID, first.TaskID, v)
			}
		})
	}
}

// roles returns the indexes of a shard's leader and of the two other nodes.
func roles(c *realtime.Cluster, shard uint32) (lead, other, third int) {
	c.T.Helper()
	c.Eventually("a leader", func() error {
		for i, n := range c.Nodes {
			if id, _ := realtime.CoreOf(n).Leaders.Of(shard); id == realtime.CoreOf(n).ID.RaftID {
				lead, other, third = i, (i+1)%3, (i+2)%3
				return nil
			}
		}
		return errors.New("none")
	})
	return lead, other, third
}

// Two nodes that can reach the shard's leader but not each other still see each other's reserved
// capacity.
func TestConcurrencyLimitAcrossPartition(t *testing.T) {
	t.Parallel()
	c := realtime.Start(t, 3, func(cfg *node.Config) { cfg.Shards = 1 })
	lead, i, k := roles(c, 1)
	if _, err := c.Nodes[lead].Register(t.Context(), realtime.Manifest("a", 1, "vet:go")); err != nil {
		t.Fatal(err)
	}
	a, b := realtime.CoreOf(c.Nodes[i]), realtime.CoreOf(c.Nodes[k])
	for _, n := range c.Nodes {
		if _, err := n.Lease(t.Context(), api.LeaseRequest{AgentID: "a"}); err != nil { // creates the agent's slot and limits
			t.Fatal(err)
		}
	}
	a.Peers.RemovePeer(b.ID.RaftID)
	b.Peers.RemovePeer(a.ID.RaftID)
	for _, n := range c.Nodes {
		realtime.CoreOf(n).Agents.Holds.ForgetPromises()
	}
	u := b.Agents.Holds.UsageOf("a")
	room := a.Agents.Holds.SetAside("a", 1, 1)
	b.Agents.Holds.SetAside("a", 1, 1)
	sees := func(want int) {
		c.Eventually(fmt.Sprint(want, " seen beyond the cut"), func() error { // a late response counts as no capacity
			if b.Agents.Dispatcher.QueryUsage(t.Context(), "a", u); u.Others != want {
				return fmt.Errorf("%d counted, %d reserved", u.Others, room)
			}
			return nil
		})
	}
	sees(1)
	a.Agents.Holds.Release("a", room)
	sees(0)
}

// A single node queries its own lease tables, which recover leases from the log after a restart.
func TestConcurrencyLimitOnOneNode(t *testing.T) {
	t.Parallel()
	c := realtime.Start(t, 1, realtime.Single)
	n := c.Nodes[0]
	if _, err := n.Register(t.Context(), realtime.Manifest("a", 1, "vet:go")); err != nil {
		t.Fatal(err)
	}
	c.Submit(n, api.TaskSpec{Action: "vet", Target: "go"})
	l := c.Lease(n, "a", 10)
	k := realtime.CoreOf(n)
	id, err := ledger.ParseTaskID(l.TaskID)
	if err != nil {
		t.Fatal(err)
	}
	k.Agents.Holds.Drop(id, l.Epoch)
	k.Agents.Holds.ForgetPromises()
	u := k.Agents.Holds.UsageOf("a")
	if k.Agents.Dispatcher.QueryUsage(t.Context(), "a", u); u.Others != 1 {
		t.Errorf("the lease table counts %d leases, want 1", u.Others)
	}
}
