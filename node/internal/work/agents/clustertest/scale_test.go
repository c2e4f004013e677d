//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// Twelve agents run one task at a time at half load, and six of them prefetch 16. Tasks go to idle agents, so
// hardly any is recalled or waits behind another.
func TestIdleAgentsComeBeforePrefetching(t *testing.T) {
	const agents, tasks = 12, 240
	for _, x := range []struct {
		work  time.Duration
		burst int
	}{{200 * time.Millisecond, 1}, {40 * time.Millisecond, 1}, {time.Second, 12}} {
		t.Run(fmt.Sprint(x.work, " in bursts of ", x.burst), func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Latency: 200 * time.Microsecond}, func(t *testing.T, c *nodetest.Cluster) {
				var late, done atomic.Int64
				var submitted sync.Map
				for i := range agents {
					c.StartWorker(c.ClientOf(c.Nodes[i%3]), client.WorkConfig{Manifest: nodetest.Manifest(fmt.Sprint("a", i), 0, "do:it"), Concurrency: 1, Credit: 1 + i%2*15,
						Handler: func(_ context.Context, task *client.Task) (any, error) {
							if at, _ := submitted.Load(string(task.Input)); time.Since(at.(time.Time)) > x.work/2 {
								late.Add(1)
							}
							time.Sleep(x.work) // the task, in virtual time
							done.Add(1)
							return nil, nil
						}})
				}
				c.Advance(time.Second)
				r, gap := rand.New(rand.NewPCG(1, 2)), 2*x.work*time.Duration(x.burst)/agents
				for k := 0; k < tasks; k += x.burst {
					specs := make([]api.TaskSpec, x.burst)
					for i := range specs {
						specs[i] = api.TaskSpec{Action: "do", Target: "it", Input: fmt.Append(nil, k+i)}
						submitted.Store(fmt.Sprint(k+i), time.Now())
					}
					if _, err := c.Admin.SubmitBatch(t.Context(), specs); err != nil {
						t.Fatal(err)
					}
					if x.burst == 1 {
						c.Advance(time.Duration(r.ExpFloat64() * float64(gap)))
					} else {
						c.Advance(gap)
					}
				}
				awaitCount(c, "all tasks ran", &done, tasks)
				status, err := c.Admin.Cluster(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				var stolen uint64
				for _, s := range status.Steals.Nodes {
					stolen += s.Tasks
				}
				t.Logf("%d of %d tasks were recalled, and %d waited for half a task or longer", stolen, tasks, late.Load())
				if stolen >= tasks/10 || late.Load() >= tasks/10 {
					t.Error("want under a tenth of each")
				}
			})
		})
	}
}

func awaitCount(c *nodetest.Cluster, what string, count *atomic.Int64, want int64) {
	c.T().Helper()
	c.Eventually(what, func() error {
		if got := count.Load(); got < want {
			return fmt.Errorf("%d of %d", got, want)
		}
		return nil
	})
}

// An agent that runs several tasks at once, without saying so in its manifest, fills its slots promptly on any node.
func TestUndeclaredSlotsAreFilled(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		const slots = 8
		for i, n := range []*nodetest.Node{c.Leader(1), c.Follower(1)} {
			var running atomic.Int64
			release, target := make(chan struct{}), fmt.Sprint("it", i)
			defer close(release)
			c.StartWorker(c.ClientOf(n), client.WorkConfig{Manifest: nodetest.Manifest(target, 0, "do:"+target), Concurrency: slots,
				Handler: func(context.Context, *client.Task) (any, error) {
					running.Add(1)
					<-release
					return nil, nil
				}})
			c.Advance(time.Second)
			for want := int64(1); want <= slots; want++ {
				c.Submit(api.TaskSpec{Action: "do", Target: target})
				if c.Advance(130 * time.Millisecond); running.Load() != want {
					t.Fatalf("%s runs %d tasks, want %d", target, running.Load(), want)
				}
			}
		}
	})
}

// The bytes that a node sends to the control leader for one new agent do not grow with the agents that it has.
func TestConnectingCostsTheSameWithManyAgents(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		leader, follower := c.Leader(0).Router(), c.Follower(0)
		cl, next := c.ClientOf(follower), 0
		connect := func(count int) (bytes uint64) {
			before := leader.Peers.Received(follower.Router().ID.RaftID)
			for range count {
				next++
				c.StartWorker(cl, client.WorkConfig{Manifest: nodetest.Manifest(fmt.Sprint("a", next), 0, "do:it"),
					Handler: func(context.Context, *client.Task) (any, error) { return nil, nil }})
				c.Advance(time.Millisecond)
			}
			c.Advance(100 * time.Millisecond)
			return leader.Peers.Received(follower.Router().ID.RaftID) - before
		}
		first := connect(40)
		connect(120)
		if last := connect(40); last > 2*first {
			t.Errorf("the first 40 agents cost %d bytes, and the last 40 of 200 cost %d", first, last)
		}
		if a, err := c.Admin.Agent(t.Context(), fmt.Sprint("a", next)); err != nil || a.NodeID != follower.Router().ID.NodeID {
			t.Errorf("the leader has not heard of the last agent: %+v, %v", a, err)
		}
	})
}
