//go:build integration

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

// mismatchedRun returns a task with a step that none of four workers can read, and counts their later leases.
func mismatchedRun(c *nodetest.Cluster) (string, *atomic.Int64) {
	c.AwaitPlacement() // a new leader lets every worker try again
	h := start(c)
	h.save(api.StepRequest{Name: "draft", Value: []byte("1")})
	leases := startOldWorkers(c, 3)
	h.settle(unreadable)
	c.Advance(5 * time.Second)
	expect(c.T(), "the leases of the other workers", leases.Swap(0), 3)
	return h.TaskID, leases
}

func TestUnreadableRunWaitsForNewCode(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
		id, leases := mismatchedRun(c)
		c.Advance(2 * time.Minute)
		expect(t, "the leases in two minutes", leases.Load(), 4)
		why := must(c.Admin.Why(t.Context(), id))(t).Summary
		if !strings.Contains(why, "invalid_value (waiting for a worker that can read it") {
			t.Errorf("got %q, want the error and the remedy", why)
		}
		c.MoveLeaders(c.ShardOf(id))
		c.Register("new", "run:job")
		got := must(c.Nodes[1].Lease(t.Context(), api.LeaseRequest{AgentID: "new", WaitSeconds: 30}))(t).Tasks
		if len(got) != 1 {
			t.Fatalf("the new worker got no task in 30 s: %+v", c.Task(id))
		}
		c.Nodes[1].MustSettle("new", got[0], api.VerdictComplete)
		expect(t, "attempts", c.AwaitState(id, "completed").Attempts, 1)
	})
}

func TestRepeatedReportKeepsAnUnreadableRunWaiting(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		h.save(api.StepRequest{Name: "draft", Value: []byte("1")})
		h.settle(unreadable)
		c.Settle("a", h.Lease, unreadable)
		expect(t, "the state", c.Task(h.TaskID).State, "submitted")
	})
}

func TestRetryFromAStepWakesAnUnreadableRun(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
		h := start(c)
		h.save(value("draft", "1"))
		h.settle(unreadable)
		began := time.Now()
		must(h.cl.RetryFrom(t.Context(), h.TaskID, "draft"))(t)
		c.Lease("a")
		expect(t, "a prompt lease", time.Since(began) < 3*time.Second, true)
		expect(t, "steps", c.Task(h.TaskID).StepCount, 0)
	})
}

func TestOnlyTheFlagMarksAReplayError(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		for _, s := range []api.Settlement{
			{Verdict: api.VerdictRelease, RetryAfterSeconds: 3600, Error: "the provider said invalid_value"},
			{Verdict: api.VerdictFail, NoRetry: true, Unreadable: true, Error: "unknown field"},
		} {
			h := start(c)
			h.save(api.StepRequest{Name: "draft", Value: []byte("1")})
			h.settle(s)
			expect(t, s.Error+": is unreadable", c.Task(h.TaskID).CauseCode == "unreadable", s.Unreadable)
		}
	})
}
