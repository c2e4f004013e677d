//go:build integration

package clustertest_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// laneRig is a cluster with one-slot agents whose tasks run until the test finishes them.
type laneRig struct {
	*nodetest.Cluster
	lead, far *nodetest.Node
	starts    chan laneStart
}

type laneStart struct {
	agent, task string
	end         chan error
}

func runLanes(t *testing.T, o nodetest.Options, test func(*testing.T, *laneRig)) {
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		lead := c.Leader(1)
		test(t, &laneRig{c, lead, c.Running(lead)[0], make(chan laneStart, 100)})
	})
}

// join connects an agent. Its capability is chat:reply unless others are given.
func (x *laneRig) join(agent string, at *nodetest.Node, credit int, capabilities ...string) (stop func() error) {
	if len(capabilities) == 0 {
		capabilities = []string{"chat:reply"}
	}
	abort := make(chan struct{})
	close(abort)
	stop = x.StartWorker(x.ClientOf(at), client.WorkConfig{Manifest: nodetest.Manifest(agent, 0, capabilities...), Concurrency: 1, Credit: credit, Abort: abort,
		Handler: x.handler(agent)})
	x.Advance(settleTime)
	return stop
}

func (x *laneRig) handler(agent string) client.Handler {
	return func(ctx context.Context, task *client.Task) (any, error) {
		s := laneStart{agent, task.TaskID, make(chan error, 1)}
		x.starts <- s
		select {
		case err := <-s.end:
			return nil, err
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func chat(key string, waitSeconds float64) api.TaskSpec {
	return api.TaskSpec{Action: "chat", Target: "reply", Affinity: key, AffinityWaitSeconds: waitSeconds}
}

// started expects that an agent starts a task within limit. An empty agent matches any.
func (x *laneRig) started(task, agent string, limit time.Duration) laneStart {
	x.T().Helper()
	select {
	case s := <-x.starts:
		if s.task != task || agent != "" && s.agent != agent {
			x.T().Fatalf("%s started %s, want %s to start %s", s.agent, s.task, agent, task)
		}
		return s
	case <-time.After(limit):
		why, _ := x.lead.Why(x.T().Context(), task)
		x.T().Fatalf("%s did not start %s within %v: %+v", agent, task, limit, why)
	}
	return laneStart{}
}

// soon is below every timer of the lanes, so a task that starts within it did not depend on one.
const soon = 50 * time.Millisecond

// run submits a task and expects that the agent starts it at once.
func (x *laneRig) run(spec api.TaskSpec, agent string) laneStart {
	x.T().Helper()
	return x.started(x.Submit(spec), agent, soon)
}

func (x *laneRig) finish(s laneStart) {
	s.end <- nil
	x.AwaitState(s.task, "completed")
	x.Advance(time.Millisecond) // the completion is visible before its agent waits for work again
}

func (x *laneRig) noStart(d time.Duration) {
	x.T().Helper()
	select {
	case s := <-x.starts:
		x.T().Fatalf("%s started %s", s.agent, s.task)
	case <-time.After(d):
	}
}

func (x *laneRig) why(task, want string) {
	x.T().Helper()
	if w, err := x.far.Why(x.T().Context(), task); err != nil || !strings.Contains(w.Summary, want) {
		x.T().Errorf("why: %+v, %v; want %q", w, err, want)
	}
}

func (x *laneRig) counted(hits, steals int) {
	x.T().Helper()
	metrics := x.lead.Scrape()
	for name, want := range map[string]int{"hits": hits, "steals": steals} {
		if line := fmt.Sprintf("quorate_sched_lane_%s_total %d\n", name, want); !strings.Contains(metrics, line) {
			x.T().Errorf("the metrics lack %s", line)
		}
	}
}

// A task waits without a lease until its wait ends. The thief inherits the key and the key's waiting tasks.
func TestLaneHitAndSteal(t *testing.T) {
	for _, name := range []string{"local owner", "remote owner", "logged leases"} {
		t.Run(name, func(t *testing.T) {
			options := nodetest.Options{Config: func(cfg *node.Config) { cfg.AutoApprove = []string{"chat:reply"} }}
			runLanes(t, options, func(t *testing.T, x *laneRig) {
				ownerAt, thiefAt := x.far, x.lead
				if name == "local owner" {
					ownerAt, thiefAt = thiefAt, ownerAt
				}
				keys := 0
				step := func(wait float64) api.TaskSpec {
					spec := chat("k", wait)
					if keys++; name == "logged leases" {
						spec.Guarantee, spec.IdempotencyKey, spec.Verify = "exactly_once", fmt.Sprint(keys), []byte(`{"action":"look","target":"go"}`)
					}
					return spec
				}
				x.join("owner", ownerAt, 1)
				x.finish(x.run(step(0), "owner"))
				x.join("thief", thiefAt, 1)
				busy := x.run(step(0), "owner")
				x.why(busy.task, "lane hit")
				long, short := x.Submit(step(3600)), x.Submit(step(10))
				x.noStart(9 * time.Second)
				if task := x.Task(short); task.State != "ready" || task.AgentID != "" {
					t.Errorf("the task has a lease: %+v", task)
				}
				x.why(short, `waits in the lane of owner, the preferred agent for affinity key "k"; any idle agent may steal it from 20`)
				stolen := x.started(short, "thief", time.Second+soon)
				x.why(short, "stolen by thief from the lane of owner")
				x.finish(busy)
				x.noStart(time.Minute)
				x.why(long, "waits in the lane of thief")
				stolen.end <- nil
				x.started(long, "thief", soon)
				x.counted(2, 1)
			})
		})
	}
}

// Without a wait, a busy owner loses the task at once. If every agent is busy, the owner takes it before older tasks.
func TestLaneWithoutWait(t *testing.T) {
	runLanes(t, nodetest.Options{}, func(t *testing.T, x *laneRig) {
		x.join("owner", x.far, 1)
		first := x.run(chat("k", 0), "owner")
		x.join("thief", x.Running(x.lead)[1], 1)
		second := x.run(chat("k", 0), "thief")
		plain, own := x.Submit(chat("", 0)), x.Submit(chat("k", 0))
		urgent := chat("", 0)
		urgent.Priority = "high"
		high := x.Submit(urgent)
		for _, id := range []string{high, own} {
			second.end <- nil
			second = x.started(id, "thief", soon)
		}
		first.end <- nil
		x.started(plain, "owner", soon)
		x.counted(1, 1)
	})
}

// Tasks that were queued before their key had an owner wait for the agent that takes the first one.
func TestBurstWithANewKey(t *testing.T) {
	runLanes(t, nodetest.Options{}, func(t *testing.T, x *laneRig) {
		ids := x.lead.MustSubmitMany(3, chat("k", 600))
		x.join("owner", x.far, 1)
		x.join("other", x.lead, 1)
		for _, id := range ids {
			x.started(id, "owner", soon).end <- nil
		}
	})
}

func TestLostAgentsLaneDrains(t *testing.T) {
	runLanes(t, nodetest.Options{}, func(t *testing.T, x *laneRig) {
		stop := x.join("owner", x.far, 1, "chat:reply", "build:go")
		x.run(api.TaskSpec{Action: "build", Target: "go", Affinity: "k"}, "owner")
		x.join("a", x.lead, 1)
		x.join("b", x.far, 1)
		left := map[string]bool{x.Submit(chat("k", 3600)): true, x.Submit(chat("k", 3600)): true}
		x.noStart(time.Minute)
		_ = stop() // the result of an aborted worker does not matter here
		for limit := time.After(2 * time.Second); len(left) > 0; {
			select {
			case s := <-x.starts:
				delete(left, s.task)
			case <-limit:
				t.Fatalf("%d tasks still wait", len(left))
			}
		}
	})
}

// A task does not wait for an agent that is shutting down or died with its node, although both still count as healthy.
func TestUnavailableAgentsLaneDrains(t *testing.T) {
	for _, name := range []string{"draining", "dead node"} {
		t.Run(name, func(t *testing.T) {
			runLanes(t, nodetest.Options{}, func(t *testing.T, x *laneRig) {
				host, abort := x.NewHost(), make(chan struct{})
				defer close(abort)
				stop := x.StartWorker(host.Client(client.Config{URLs: []string{x.far.URL}}), client.WorkConfig{Manifest: nodetest.Manifest("owner", 0, "chat:reply"),
					Abort: abort, Handler: x.handler("owner")})
				x.Advance(settleTime)
				x.run(chat("k", 0), "owner")
				x.join("other", x.lead, 1)
				id := x.Submit(chat("k", 3600))
				x.noStart(10 * time.Second)
				if name == "draining" {
					x.Go(func(context.Context) { _ = stop() }) // the test aborts the drain
				} else {
					host.Crash()
					x.far.Kill()
				}
				x.started(id, "other", 3*time.Second)
			})
		})
	}
}

func TestChildPrefersItsParentsAgent(t *testing.T) {
	runLanes(t, nodetest.Options{Shards: 3}, func(t *testing.T, x *laneRig) {
		x.join("owner", x.far, 1)
		parent := x.run(chat("", 0), "owner")
		x.join("other", x.lead, 1, "chat:reply", "chat:sum")
		child := func(target string, wait float64) api.TaskSpec {
			return api.TaskSpec{Action: "chat", Target: target, ParentTaskID: parent.task, AffinityWaitSeconds: wait}
		}
		x.finish(x.run(child("reply", 0), "other"))
		x.finish(x.run(child("sum", 3600), "other")) // the parent's agent cannot run it
		waiting := x.Submit(child("reply", 3600))
		x.noStart(time.Minute)
		x.why(waiting, "waits in the lane of owner, the agent of parent task "+parent.task)
		parent.end <- nil
		x.finish(x.started(waiting, "owner", soon))
		for range 12 { // idempotency keys spread them over the shards
			x.finish(x.run(child("reply", 0), "owner"))
		}
	})
}

// A key keeps its owner across shards and leaders, and has one owner for each kind of agent that it needs.
func TestKeyOwnersAreShared(t *testing.T) {
	runLanes(t, nodetest.Options{Shards: 3}, func(t *testing.T, x *laneRig) {
		sum := api.TaskSpec{Action: "chat", Target: "sum", Affinity: "k", AffinityWaitSeconds: 3600}
		x.join("writer", x.far, 1)
		x.join("reader", x.far, 1, "chat:sum")
		x.finish(x.run(chat("k", 0), "writer"))
		x.finish(x.run(sum, "reader"))
		for i, n := range x.Nodes {
			x.join(fmt.Sprint("idle-", i), n, 1, "chat:reply", "chat:sum")
		}
		for i := range 12 {
			if i == 6 {
				x.MoveLeaders(1, 2, 3)
				x.Advance(settleTime)
			}
			x.finish(x.run(chat("k", 0), "writer"))
			x.finish(x.run(sum, "reader"))
		}
	})
}

func TestKeysBelongToTheirFleet(t *testing.T) {
	runLanes(t, nodetest.Options{}, func(t *testing.T, x *laneRig) {
		x.join("owner", x.far, 1)
		x.run(chat("k", 0), "owner")
		x.join("other", x.lead, 1)
		spec := chat("k", 3600)
		spec.FleetID = "web"
		x.run(spec, "other")
	})
}

// A retry does not wait for the agent that failed it.
func TestRetryLeavesTheLane(t *testing.T) {
	runLanes(t, nodetest.Options{}, func(t *testing.T, x *laneRig) {
		x.join("owner", x.far, 1)
		x.finish(x.run(chat("k", 0), "owner"))
		x.join("other", x.lead, 1)
		failing := x.run(chat("k", 3600), "owner")
		failing.end <- errors.New("out of memory")
		x.finish(x.started(failing.task, "other", time.Minute))
		x.run(chat("k", 0), "other")
	})
}

// A task that its owner prefetched is not recalled for another agent before its wait ends.
func TestPrefetchedTaskKeepsItsWait(t *testing.T) {
	runLanes(t, nodetest.Options{}, func(t *testing.T, x *laneRig) {
		x.join("owner", x.far, 4)
		x.run(chat("k", 0), "owner")
		x.join("thief", x.lead, 1)
		id := x.Submit(chat("k", 30))
		x.noStart(29 * time.Second)
		x.started(id, "thief", 10*time.Second)
	})
}

// An agent that polls over HTTP finds its lane through any node.
func TestPollingOwnerChangesNodes(t *testing.T) {
	runLanes(t, nodetest.Options{}, func(t *testing.T, x *laneRig) {
		x.Register("poller", "chat:reply")
		for i := range 7 {
			id, at := x.Submit(chat("k", 3600)), x.Nodes[i%3]
			got, err := at.Lease(t.Context(), api.LeaseRequest{AgentID: "poller", WaitSeconds: 2})
			if err != nil || len(got.Tasks) != 1 || got.Tasks[0].TaskID != id {
				t.Fatalf("step %d: %+v, %v", i, got, err)
			}
			if at.MustComplete("poller", got.Tasks[0], "{}"); i == 0 {
				x.join("idle", x.lead, 1)
			}
		}
		x.counted(6, 0)
	})
}
