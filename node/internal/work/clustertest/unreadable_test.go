package clustertest_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

var unreadable = api.Settlement{Verdict: api.VerdictFail, NoRetry: true, Unreadable: true, Error: "invalid_value"}

// startOldWorkers starts workers on all nodes that can read no job, and returns the number of their leases.
func startOldWorkers(c *nodetest.Cluster, count int) *atomic.Int64 {
	var leases atomic.Int64
	for i := range count {
		agent, n := fmt.Sprint("old", i), c.Nodes[i%len(c.Nodes)]
		n.MustRegister(agent, "run:job")
		c.Go(func(ctx context.Context) {
			for ctx.Err() == nil {
				got, _ := n.Lease(ctx, api.LeaseRequest{AgentID: agent, WaitSeconds: 20})
				for _, l := range got.Tasks {
					leases.Add(1)
					s := unreadable
					s.TaskID, s.Epoch = l.TaskID, l.Epoch
					_, _ = n.Settle(ctx, agent, []api.Settlement{s})
				}
			}
		})
	}
	return &leases
}

func TestUnreadableTaskWaitsForABusyWorker(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 1}, func(t *testing.T, c *nodetest.Cluster) {
		leases := startOldWorkers(c, 20)
		c.Register("new", "run:*")
		for _, n := range c.Nodes {
			c.Submit(api.TaskSpec{Action: "run", Target: "long", LeaseSeconds: 300})
			long := n.MustLease("new")
			id := c.Submit(job)
			c.Advance(40 * time.Second)
			expect(t, "the number of leases", leases.Swap(0), 21)
			if why := must(c.Admin.Why(t.Context(), id))(t); !strings.Contains(why.Summary, "20 could not") {
				t.Errorf("%+v", why)
			}
			n.MustSettle("new", long, api.VerdictComplete)
			began := time.Now()
			n.MustSettle("new", n.MustLease("new"), api.VerdictComplete)
			expect(t, "a prompt lease", time.Since(began) < 3*time.Second, true)
			expect(t, "attempts", c.AwaitState(id, "completed").Attempts, 1)
		}
	})
}

func TestUnreadableTaskFailsIfNobodyCanReadIt(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 1}, func(t *testing.T, c *nodetest.Cluster) {
		leases := startOldWorkers(c, 3)
		c.Register("incapable", "run:other")
		c.AwaitState(c.Submit(job), "failed")
		expect(t, "the number of leases", leases.Load(), 3)

		c.Register("absent", "run:job")
		id := c.Submit(job)
		c.Advance(20 * time.Second)
		expect(t, "the state", c.Task(id).State, "ready")
		c.Advance(20 * time.Second)
		expect(t, "the state", c.Task(id).State, "failed")
	})
}

func TestRepeatedUnreadableReportDoesNotFailTheTask(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		c.Register("b", "run:job")
		_, body := c.Post("/v1/tasks/"+h.TaskID+"/fail", fmt.Sprintf(`{"agent_id":"a","epoch":%d,"no_retry":true,"unreadable":true}`, h.Epoch))
		if v := c.Settle("a", h.Lease, unreadable); c.Task(h.TaskID).State != "ready" {
			t.Errorf("%s, then %+v", body, v)
		}
	})
}
