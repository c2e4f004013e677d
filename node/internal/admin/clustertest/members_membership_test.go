//go:build integration

package clustertest_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/members"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// memberLoad holds the acknowledged tasks, all of which must complete.
type memberLoad struct {
	mu      sync.Mutex
	ids     []string
	submits sync.WaitGroup
	works   sync.WaitGroup
}

// startLoad submits tasks until submit ends, and completes them until work ends.
func startLoad(c *nodetest.Cluster, submit, work context.Context, nodes func() []*nodetest.Node) *memberLoad {
	l := &memberLoad{}
	l.submits.Go(func() {
		for i := 0; submit.Err() == nil; i++ {
			c.Advance(50 * time.Millisecond)
			ns := nodes()
			vs, err := ns[i%len(ns)].Submit(context.Background(), []api.TaskSpec{{Action: "x", Target: "y", IdempotencyKey: fmt.Sprint("k", i), LeaseSeconds: 5}}, "test")
			if err == nil && vs[0].Error == nil {
				l.mu.Lock()
				l.ids = append(l.ids, vs[0].TaskID)
				l.mu.Unlock()
			}
		}
	})
	for w := range 2 {
		agent := fmt.Sprint("w", w)
		l.works.Go(func() {
			for i := w; work.Err() == nil; i++ {
				c.Advance(50 * time.Millisecond)
				ns := nodes()
				n := ns[i%len(ns)]
				ls, err := n.Lease(context.Background(), api.LeaseRequest{AgentID: agent, Max: 8, WaitSeconds: 0.05})
				if err != nil || len(ls.Tasks) == 0 {
					continue
				}
				var done []api.Settlement
				for _, t := range ls.Tasks {
					done = append(done, api.Settlement{TaskID: t.TaskID, Epoch: t.Epoch, Verdict: "complete"})
				}
				_, _ = n.Settle(context.Background(), agent, done) // tasks with lost settlements are leased again
			}
		})
	}
	return l
}

// A cluster under load grows by two nodes and loses two founding members. No task is lost, and
// every node serves every shard.
func TestThreeToFiveToThree(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
		var serving atomic.Pointer[[]*nodetest.Node]
		nodes := func() []*nodetest.Node { return *serving.Load() }
		serving.Store(new(slices.Clone(c.Nodes)))
		c.Nodes[0].MustRegister("w0", "x:y")
		c.Nodes[0].MustRegister("w1", "x:y")
		submit, stop := context.WithCancel(t.Context())
		defer stop()
		work, end := context.WithCancel(t.Context())
		defer end()
		c.AwaitPlacement()
		load := startLoad(c, submit, work, nodes)
		n4, n5 := c.AddNode(), c.AddNode()
		c.AwaitPlacement()
		for _, n := range c.Nodes {
			k := n.Router()
			c.Eventually("spare replicas are gone", func() error {
				if held := k.Store.Shards(); len(held) > 4 {
					return fmt.Errorf("%s holds %v", n.ID, held)
				}
				return nil
			})
		}
		founders := slices.Clone(c.Nodes[:2])
		serving.Store(&[]*nodetest.Node{c.Nodes[2], n4, n5})
		for _, n := range founders {
			if _, err := c.Nodes[2].RemoveNode(t.Context(), n.ID, "test"); err != nil {
				t.Fatal(err)
			}
			c.AwaitMembership(n, "removed")
			select {
			case err := <-n.Fatal():
				if !errors.Is(err, members.ErrRetired) {
					t.Fatal(err)
				}
			case <-time.After(3 * time.Minute):
				t.Fatal("a removed node does not stop")
			}
			n.Stop()
		}
		c.AwaitPlacement()
		stop()
		load.submits.Wait()
		if len(load.ids) < 20 {
			t.Fatalf("only %d tasks were submitted", len(load.ids))
		}
		t.Logf("%d tasks", len(load.ids))
		for _, id := range load.ids {
			c.Eventually("task "+id, func() error {
				if x := n5.MustTask(id); x.State != "completed" {
					return fmt.Errorf("%s is %s", id, x.State)
				}
				return nil
			})
		}
		end()
		load.works.Wait()
		for _, n := range c.Running() {
			if v, err := n.VerifyLedger(t.Context()); err != nil || !v.OK {
				t.Errorf("%s: %v %+v", n.ID, err, v.Bad)
			}
		}
	})
}

// A node and its dead successor can both be removed; neither removal waits for the other.
func TestTwoRemovals(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n, ctx := c.Nodes[0], t.Context()
		c.AwaitPlacement()
		dead := c.AddNode()
		c.AwaitPlacement()
		id := n.MustSubmit(api.TaskSpec{Action: "x", Target: "y"})
		dead.Stop()
		for _, node := range []string{"n2", "n4"} {
			if _, err := n.RemoveNode(ctx, node, "test"); err != nil {
				t.Fatal(err)
			}
		}
		c.AwaitMembership(c.Nodes[1], "removed")
		c.AwaitMembership(dead, "removed")
		c.Nodes[1].Stop()
		c.AwaitPlacement()
		if got := n.MustTask(id); got.TaskID != id {
			t.Errorf("task %q is %q", id, got.TaskID)
		}
	})
}

// Two of five nodes die in turn, and their replicas move without operator action. The cluster keeps
// working, and a returning node becomes a member again.
func TestTwoOfFiveNodesFail(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2, Config: func(cfg *node.Config) {
		cfg.RepairAfter = 500 * time.Millisecond
	}}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		n4, n5 := c.AddNode(), c.AddNode()
		awaitControlVoters(c, 5)
		want := []string{n4.MustSubmit(api.TaskSpec{Action: "x", Target: "y", IdempotencyKey: "k"})}
		for left, n := range []*nodetest.Node{n5, n4} {
			n.Stop()
			c.AwaitMembership(n, "away")
			awaitControlVoters(c, 3)
			c.AwaitPlacement()
			want = append(want, c.Nodes[left].MustSubmit(api.TaskSpec{Action: "x", Target: "y"}))
		}
		c.Nodes[0].MustRegister("a", "x:y")
		var got []string
		for range want {
			got = append(got, c.Nodes[1].MustLease("a").TaskID)
		}
		if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
			t.Errorf("leased %q of %q", got, want)
		}
		n5.Restart()
		c.AwaitMembership(n5, "member")
		c.AwaitPlacement()
		for _, to := range []struct {
			change func(context.Context, string, string) (api.ClusterNode, error)
			state  string
		}{{c.Nodes[0].MaintainNode, "maintenance"}, {c.Nodes[1].PromoteNode, "member"}} {
			list, err := c.Nodes[0].Nodes(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			before := list.Nodes[slices.IndexFunc(list.Nodes, func(x api.ClusterNode) bool { return x.NodeID == "n5" })]
			if x, err := to.change(t.Context(), "n5", "ann"); err != nil || x.State != to.state || !slices.Equal(x.Shards, before.Shards) {
				t.Errorf("%+v, %v; had shards %v", x, err, before.Shards)
			}
		}
	})
}

// Every node lists a started but unadmitted node until it becomes a member.
func TestNotAdmittedIsShown(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		late := c.StartNode()
		shown := func(n *nodetest.Node) (listed, stated bool) {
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
		for _, n := range c.Nodes[:3] {
			c.Eventually("it is shown", func() error {
				if listed, stated := shown(n); !listed || !stated {
					return errors.New(n.ID + " does not show it")
				}
				return nil
			})
		}
		if _, err := c.Nodes[0].AddNode(t.Context(), "n4", "", ""); err != nil {
			t.Fatal(err)
		}
		c.AwaitMembership(late, "member")
		if listed, _ := shown(c.Nodes[0]); listed {
			t.Error("a member is shown as not admitted")
		}
	})
}

// awaitControlVoters waits until the control shard and its placement have want voters.
func awaitControlVoters(c *nodetest.Cluster, want int) {
	c.T().Helper()
	c.Eventually(fmt.Sprint(want, " voters of the control shard"), func() error {
		r := c.Leader(0).Router()
		placed, _ := r.Placement(0)
		if status, _ := r.Store.ShardStatus(0); len(status.Voters) != want || len(placed.Voters) != want {
			return fmt.Errorf("voters %x, placed %x", status.Voters, placed.Voters)
		}
		return nil
	})
}
