//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func submitKeyed(t *testing.T, n *nodetest.Node, count int, spec api.TaskSpec) {
	t.Helper()
	specs := make([]api.TaskSpec, count)
	for i := range specs {
		specs[i] = spec
		specs[i].Action, specs[i].Target, specs[i].IdempotencyKey = "vet", "go", fmt.Sprint(spec.Priority, i)
	}
	verdicts, err := n.Submit(t.Context(), specs, "test")
	if err != nil || slices.ContainsFunc(verdicts, func(v api.SubmitVerdict) bool { return v.Error != nil }) {
		t.Fatal(verdicts, err)
	}
}

// acrossNodes queues tasks on four shards and nodes, and checks the first leases of one agent.
func acrossNodes(t *testing.T, leases int, submit func(*testing.T, *nodetest.Cluster), check func(*testing.T, []api.Lease)) {
	for _, perCall := range []int{1, 10} {
		t.Run(fmt.Sprint(perCall, " per call"), func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Shards: 4, Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
				c.AddNode()
				c.AwaitPlacement()
				n := c.Leader(1)
				n.MustRegister("a", "vet:go")
				submit(t, c)
				c.Advance(5 * time.Millisecond)
				var all []api.Lease
				for len(all) < leases {
					got, err := n.Lease(t.Context(), api.LeaseRequest{AgentID: "a", Max: perCall})
					if err != nil || len(got.Tasks) != perCall {
						t.Fatalf("after %d leases: %d more, %v", len(all), len(got.Tasks), err)
					}
					all = append(all, got.Tasks...)
				}
				check(t, all)
			})
		})
	}
}

func TestPrioritiesHoldAcrossNodes(t *testing.T) {
	acrossNodes(t, 40, func(t *testing.T, c *nodetest.Cluster) {
		submitKeyed(t, c.Nodes[0], 300, api.TaskSpec{Priority: "low"})
		submitKeyed(t, c.Nodes[1], 20, api.TaskSpec{Priority: "high"})
		submitKeyed(t, c.Nodes[2], 20, api.TaskSpec{Priority: "critical"})
	}, func(t *testing.T, all []api.Lease) {
		all = slices.DeleteFunc(all, func(l api.Lease) bool { return l.Priority == "low" })
		if len(all) != 38 {
			t.Errorf("%d of 40 leases are urgent, want all but the two for the oldest tasks", len(all))
		}
		for i, l := range all {
			if want := []string{"critical", "high"}[i/20]; l.Priority != want {
				t.Fatalf("lease %d is %s, want %s", i+1, l.Priority, want)
			}
		}
	})
}

func TestFleetWeightsHoldAcrossNodes(t *testing.T) {
	acrossNodes(t, 200, func(t *testing.T, c *nodetest.Cluster) {
		if _, err := c.Admin.PutFleet(t.Context(), api.Fleet{FleetID: "heavy", Weight: 4}); err != nil {
			t.Fatal(err)
		}
		submitKeyed(t, c.Nodes[0], 400, api.TaskSpec{FleetID: "light", Priority: "critical"})
		submitKeyed(t, c.Nodes[1], 190, api.TaskSpec{FleetID: "heavy"})
	}, func(t *testing.T, all []api.Lease) {
		heavy := len(slices.DeleteFunc(all, func(l api.Lease) bool { return l.FleetID != "heavy" }))
		if heavy < 155 || heavy > 175 { // virtual times start at random
			t.Errorf("the fleet of weight 4 got %d of 200 leases, want about 160", heavy)
		}
	})
}

// waitingAgents starts a lease call for each of count agents on a node.
func waitingAgents(c *nodetest.Cluster, n *nodetest.Node, count int) <-chan api.Lease {
	out := make(chan api.Lease, count)
	for i := range count {
		agent := fmt.Sprint(n.ID, "-", i)
		n.MustRegister(agent, "vet:go")
		c.Go(func(ctx context.Context) {
			got, _ := n.Lease(ctx, api.LeaseRequest{AgentID: agent, WaitSeconds: 60})
			for _, l := range got.Tasks {
				out <- l
			}
		})
	}
	c.Advance(time.Second)
	return out
}

// Grants need no request, also from a new leader.
func TestGrantsArePushed(t *testing.T) {
	const latency, agents = 10 * time.Millisecond, 8
	nodetest.Run(t, nodetest.Options{Latency: latency}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		others := c.Running(c.Leader(1))
		leases := waitingAgents(c, others[0], agents)
		c.TransferLeader(1, others[1])
		c.Advance(10 * latency)
		submitKeyed(t, others[1], agents, api.TaskSpec{})
		c.Advance(2 * latency)
		if len(leases) != agents {
			t.Errorf("%d of %d agents have a task within a round trip", len(leases), agents)
		}
	})
}

func TestSilentNodeLosesItsCredits(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		lead, far := c.Leader(1), c.Follower(1)
		lead.MustRegister("near", "vet:go")
		waitingAgents(c, far, 10)
		c.Partition(far)
		submitKeyed(t, lead, 1, api.TaskSpec{Priority: "low"})
		c.Advance(200 * time.Millisecond)
		submitKeyed(t, lead, 5, api.TaskSpec{})
		c.Advance(150 * time.Millisecond)
		if got, err := lead.Lease(t.Context(), api.LeaseRequest{AgentID: "near", Max: 10}); err != nil || len(got.Tasks) != 5 {
			t.Errorf("%d of 5 tasks were left for a reachable agent: %v", len(got.Tasks), err)
		}
	})
}

func TestSilentNodeGetsLittleOfABurst(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		lead, far := c.Leader(1), c.Follower(1)
		lead.MustRegister("near", "vet:go")
		waitingAgents(c, far, 60)
		c.Partition(far)
		submitKeyed(t, lead, 60, api.TaskSpec{})
		c.Advance(150 * time.Millisecond)
		if got, err := lead.Lease(t.Context(), api.LeaseRequest{AgentID: "near", Max: 60}); err != nil || len(got.Tasks) < 44 {
			t.Errorf("%d of 60 tasks were left for a reachable agent: %v", len(got.Tasks), err)
		}
	})
}

func TestLimitedSlotIsFreeBeforeTheCommit(t *testing.T) {
	const latency = 10 * time.Millisecond
	nodetest.Run(t, nodetest.Options{Latency: latency}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		submitKeyed(t, c.Leader(1), 2, api.TaskSpec{})
		starts := make(chan time.Time, 2)
		c.StartWorker(c.ClientOf(c.Leader(1)), client.WorkConfig{Manifest: nodetest.Manifest("a", 1, "vet:go"),
			Handler: func(context.Context, *client.Task) (any, error) {
				starts <- time.Now()
				return nil, nil
			}})
		first := <-starts
		if gap := (<-starts).Sub(first); gap > 3*latency {
			t.Errorf("the gap between tasks is %v, want one round trip to the agent", gap)
		}
	})
}

func TestGrantOfAnAbandonedCreditIsReturned(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		lead, far := c.Leader(1), c.Follower(1)
		lead.MustRegister("near", "vet:go")
		far.MustRegister("far", "vet:go")
		c.Go(func(context.Context) {
			c.Advance(900 * time.Millisecond)
			c.CutOneWay(lead.Host, far.Host)
			lead.MustSubmit(api.TaskSpec{Action: "vet", Target: "go"})
		})
		expectLeases := func(when string, n *nodetest.Node, r api.LeaseRequest, want int) {
			t.Helper()
			if got, err := n.Lease(t.Context(), r); err != nil || len(got.Tasks) != want {
				t.Fatalf("%s: agent %s got %d tasks, %v; want %d", when, r.AgentID, len(got.Tasks), err, want)
			}
		}
		expectLeases("grant in transit", far, api.LeaseRequest{AgentID: "far", WaitSeconds: 1}, 0)
		expectLeases("grant in transit", lead, api.LeaseRequest{AgentID: "near"}, 0)
		c.Heal()
		expectLeases("grant arrived late", lead, api.LeaseRequest{AgentID: "near", WaitSeconds: 2}, 1)
	})
}

func TestGrantThatExpiredInTransitReachesNoAgent(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		lead, far := c.Leader(1), c.Follower(1)
		leases := waitingAgents(c, far, 1)
		c.CutOneWay(lead.Host, far.Host)
		retry := &api.RetryPolicy{InitialDelaySeconds: 0.001} // a task in its backoff would be rejected anyway
		id := lead.MustSubmit(api.TaskSpec{Action: "vet", Target: "go", LeaseSeconds: 0.1, RetryPolicy: retry})
		c.Advance(50 * time.Millisecond)
		delayed := lead.MustTask(id).Epoch
		c.Advance(350 * time.Millisecond)
		c.Heal()
		if l := <-leases; delayed == 0 || l.Epoch <= delayed {
			t.Errorf("the agent got epoch %d, want one after the expired epoch %d", l.Epoch, delayed)
		}
	})
}
