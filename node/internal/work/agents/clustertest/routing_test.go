//go:build integration

package clustertest_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// startSolver starts an agent with one slot. It has a stream, or else long-polls with a pause between its calls.
func startSolver(c *nodetest.Cluster, n *nodetest.Node, agent string, stream bool, solves func(*api.Lease) bool, capabilities ...string) {
	m := nodetest.Manifest(agent, 1, capabilities...)
	if stream {
		c.StartWorker(c.ClientOf(n), client.WorkConfig{Manifest: m, Handler: func(_ context.Context, task *client.Task) (any, error) {
			if !solves(&task.Lease) {
				return nil, client.Permanent(errors.New("too hard"))
			}
			return true, nil
		}})
		return
	}
	if _, err := n.Register(c.T().Context(), m); err != nil {
		c.T().Fatal(err)
	}
	c.Go(func(ctx context.Context) {
		for ctx.Err() == nil {
			got, _ := n.Lease(ctx, api.LeaseRequest{AgentID: agent, WaitSeconds: 30})
			for _, l := range got.Tasks {
				s := api.Settlement{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: api.VerdictComplete}
				if !solves(&l) {
					s.Verdict, s.NoRetry = api.VerdictFail, true
				}
				_, _ = n.Settle(ctx, agent, []api.Settlement{s}) // the submitter notices a failure
			}
			c.Advance(10 * time.Millisecond)
		}
	})
}

func runOne(c *nodetest.Cluster, target string, input float64) api.Task {
	id := c.Nodes[0].MustSubmit(api.TaskSpec{Action: "build", Target: target, Input: fmt.Append(nil, input)})
	task, err := c.Nodes[0].Task(c.T().Context(), id, time.Minute)
	if err != nil {
		c.T().Fatal(err)
	}
	return task
}

// Agents on three nodes differ by capability, and one degrades. An oracle solves 95 % of the tasks before that
// and 90 % after it; round-robin solves about half.
func TestRoutingLearns(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 3, Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		var degraded atomic.Bool
		for i, rates := range []map[string]float64{{"go": .95, "js": .2}, {"go": .2, "js": .95}, {"go": .85, "js": .5}, {"go": .3, "js": .3}} {
			capabilities := [][]string{{"build:go", "build:js"}, {"build:*"}}[i/2]
			startSolver(c, c.Nodes[i%3], fmt.Sprint("a", i), i%2 == 1, func(l *api.Lease) bool {
				var difficulty float64
				_, _ = fmt.Sscan(string(l.Input), &difficulty)
				return difficulty < rates[l.Target] && !(i == 0 && degraded.Load())
			}, capabilities...)
		}
		c.Advance(settleTime)
		const tasks = 300
		rng, solved, byDegraded := rand.New(rand.NewPCG(1, 1)), 0, 0
		for i := range tasks {
			degraded.Store(i >= tasks/2)
			task := runOne(c, []string{"go", "js"}[i%2], rng.Float64())
			if task.State == "completed" {
				solved++
			} else if task.AgentID == "a0" && degraded.Load() {
				byDegraded++
			}
		}
		if t.Logf("%d of %d tasks solved", solved, tasks); solved < tasks*80/100 || byDegraded > 15 {
			t.Errorf("%d of %d tasks solved; the degraded agent failed %d", solved, tasks, byDegraded)
		}
	})
}

// Success at easy tasks does not recommend an agent for others, and a newcomer is tried even beside a good agent.
func TestRankingIsByCapability(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		lead := c.Leader(1)
		startSolver(c, lead, "a", false, func(l *api.Lease) bool { return l.Target == "easy" }, "build:easy", "build:spfx")
		for i := range 50 {
			runOne(c, []string{"spfx", "easy", "easy", "easy", "easy"}[i%5], 0)
		}
		why := make(chan api.Why, 100)
		for i, agent := range []string{"b", "newcomer"} {
			startSolver(c, c.Running(lead)[i], agent, true, func(l *api.Lease) bool {
				w, _ := lead.Why(t.Context(), l.TaskID)
				why <- w
				return true
			}, "build:spfx")
			c.Advance(settleTime)
			page, err := c.Admin.Agents(t.Context(), api.AgentFilter{Action: "build", Target: "spfx"})
			if err != nil || page.Recommended != agent || page.Agents[i+1].Rank.Bad != 10 {
				t.Fatalf("%+v, %v", page, err)
			}
			for k := range 20 {
				if task := runOne(c, "spfx", 0); task.AgentID == "a" || k == 0 && task.AgentID != agent {
					t.Fatalf("task %d went to %s after %s joined", k, task.AgentID, agent)
				}
			}
		}
		if w := <-why; !strings.Contains(fmt.Sprint(w.Details), "evidence of a for build:spfx: 0 good and 10 bad results") {
			t.Errorf("%+v", w)
		}
	})
}

// A task does not wait for a better agent that is busy.
func TestPoorAgentWorksWhileGoodOneIsBusy(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		startSolver(c, c.Nodes[0], "poor", false, func(*api.Lease) bool { return false }, "build:go")
		for range 5 {
			runOne(c, "go", 0)
		}
		started := make(chan struct{})
		startSolver(c, c.Nodes[1], "good", false, func(*api.Lease) bool {
			close(started)
			<-t.Context().Done()
			return true
		}, "build:go")
		c.Advance(settleTime)
		c.Submit(api.TaskSpec{Action: "build", Target: "go"})
		<-started
		began := time.Now()
		for range 10 {
			if task := runOne(c, "go", 0); task.AgentID != "poor" {
				t.Fatalf("%+v", task)
			}
		}
		if took := time.Since(began); took > time.Second { // virtual time
			t.Errorf("ten tasks took %v", took)
		}
	})
}
