package node

import (
	"errors"
	"fmt"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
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
			var configs []Config
			c := startCluster(t, 3, func(cfg *Config) {
				cfg.Shards = 1
				configs = append(configs, *cfg)
			})
			lead, lost, third := c.roles(1)
			order := []int{lost, lead, third}
			m := manifest("a", 1, "vet:go")
			m.Capabilities[0].MaxConcurrent = 1
			if _, err := c.nodes[lead].Register(t.Context(), m); err != nil {
				t.Fatal(err)
			}
			for range 3 {
				c.submit(c.nodes[lead], api.TaskSpec{Action: "vet", Target: "go", LeaseSeconds: 4})
			}
			first := c.lease(c.nodes[lost], "a", 10)
			if err := c.nodes[lost].Close(); err != nil {
				t.Fatal(err)
			}
			c.eventually("the leader to lose the connection", func() error {
				if c.nodes[lead].core.Load().Peers.Up(c.nodes[lost].core.Load().ID.RaftID) {
					return errors.New("connected")
				}
				return nil
			})
			if x.again {
				cfg := configs[lost]
				cfg.Join = []string{c.nodes[lead].GossipAddr(), c.nodes[third].GossipAddr()}
				n, err := Open(cfg)
				if err != nil {
					t.Fatal(err)
				}
				c.nodes[lost] = n
				c.eventually("the node to be ready", n.Ready)
			}
			for _, n := range c.nodes {
				n.core.Load().agents.Holds.ForgetPromises()
			}
			n := c.nodes[order[x.at]]
			var next api.Lease
			c.eventually("another lease", func() error {
				ls, err := n.Lease(t.Context(), api.LeaseRequest{AgentID: "a", WaitSeconds: 60})
				if err == nil && len(ls.Tasks) == 0 {
					err = errors.New("none")
				}
				if err == nil {
					next = ls.Tasks[0]
				}
				return err
			})
			if v := c.settle(n, "a", first, "fail"); v.Error == nil || v.Error.Code != "stale_lease" {
				t.Errorf("%s was leased while %s was held: %+v", next.TaskID, first.TaskID, v)
			}
		})
	}
}

// roles returns the indexes of a shard's leader and of the two other nodes.
func (c *testCluster) roles(shard uint32) (lead, other, third int) {
	c.t.Helper()
	c.eventually("a leader", func() error {
		for i, n := range c.nodes {
			if id, _ := n.core.Load().Leaders.Of(shard); id == n.core.Load().ID.RaftID {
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
	c := startCluster(t, 3, func(cfg *Config) { cfg.Shards = 1 })
	lead, i, k := c.roles(1)
	if _, err := c.nodes[lead].Register(t.Context(), manifest("a", 1, "vet:go")); err != nil {
		t.Fatal(err)
	}
	a, b := c.nodes[i].core.Load(), c.nodes[k].core.Load()
	for _, n := range c.nodes {
		if _, err := n.Lease(t.Context(), api.LeaseRequest{AgentID: "a"}); err != nil { // creates the agent's slot and limits
			t.Fatal(err)
		}
	}
	a.Peers.RemovePeer(b.ID.RaftID)
	b.Peers.RemovePeer(a.ID.RaftID)
	for _, n := range c.nodes {
		n.core.Load().agents.Holds.ForgetPromises()
	}
	u := b.agents.Holds.UsageOf("a")
	room := a.agents.Holds.SetAside("a", 1, 1)
	b.agents.Holds.SetAside("a", 1, 1)
	sees := func(want int) {
		c.eventually(fmt.Sprint(want, " seen beyond the cut"), func() error { // a late response counts as no capacity
			if b.agents.Dispatcher.QueryUsage(t.Context(), "a", u); u.Others != want {
				return fmt.Errorf("%d counted, %d reserved", u.Others, room)
			}
			return nil
		})
	}
	sees(1)
	a.agents.Holds.Release("a", room)
	sees(0)
}

// A single node queries its own lease tables, which recover leases from the log after a restart.
func TestConcurrencyLimitOnOneNode(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, single)
	n := c.nodes[0]
	if _, err := n.Register(t.Context(), manifest("a", 1, "vet:go")); err != nil {
		t.Fatal(err)
	}
	c.submit(n, api.TaskSpec{Action: "vet", Target: "go"})
	l := c.lease(n, "a", 10)
	k := n.core.Load()
	id, err := ledger.ParseTaskID(l.TaskID)
	if err != nil {
		t.Fatal(err)
	}
	k.agents.Holds.Drop(id, l.Epoch)
	k.agents.Holds.ForgetPromises()
	u := k.agents.Holds.UsageOf("a")
	if k.agents.Dispatcher.QueryUsage(t.Context(), "a", u); u.Others != 1 {
		t.Errorf("the lease table counts %d leases, want 1", u.Others)
	}
}
