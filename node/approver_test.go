package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

// The best-ranked agent is skipped immediately if it approved the task, even with many waiting
// requests. The next agent gets the task, on the shard's leader or on another node.
func TestWaitingApproverIsSkipped(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, nodes, func(cfg *Config) { cfg.Shards, cfg.BootstrapExpect = 1, nodes })
			lead, n := c.nodes[0], c.nodes[0]
			if nodes > 1 {
				l, far, _ := c.roles(1)
				lead, n = c.nodes[l], c.nodes[far]
			}
			passedOver(c, lead, n)
		})
	}
}

// passedOver makes both agents wait on n, and submits the task on lead.
func passedOver(c *testCluster, lead, n *Node) {
	const calls = 20
	t := c.t
	type taken struct {
		agent  string
		leases []api.Lease
	}
	took := make(chan taken, calls+1)
	for _, x := range []struct {
		agent string
		rate  float64
		calls int
	}{{"best", .9, calls}, {"next", .3, 1}} {
		m := manifest(x.agent, 0, "deploy:web")
		m.Capabilities[0].Confidence = &x.rate
		if _, err := n.Register(t.Context(), m); err != nil {
			t.Fatal(err)
		}
		for range x.calls {
			go func() {
				ls, err := n.Lease(t.Context(), api.LeaseRequest{AgentID: x.agent, WaitSeconds: 60})
				if err != nil && t.Context().Err() == nil {
					t.Error(err)
				}
				took <- taken{x.agent, ls.Tasks}
			}()
		}
	}
	c.eventually("all wait", func() error {
		waiting := 0
		for _, w := range n.core.Load().Sched.Workers() {
			if w.WaitingMillis > 0 {
				waiting++
			}
		}
		if k := len(lead.core.Load().agents.Idlers.List()); waiting < calls+1 || lead != n && k < 2 {
			return fmt.Errorf("%d do, %d are known of", waiting, k)
		}
		return nil
	})
	id := c.submit(lead, action("", "k1").TaskSpec)
	c.inState(id, "awaiting_approval")
	began := time.Now()
	if _, err := lead.Approve(t.Context(), id, api.Judgement{By: "best"}); err != nil {
		t.Fatal(err)
	}
	if x := <-took; x.agent != "next" || len(x.leases) != 1 || x.leases[0].TaskID != id {
		t.Fatalf("%+v", x)
	}
	t.Logf("given after %v", time.Since(began))
}
