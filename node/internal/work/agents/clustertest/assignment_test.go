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
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// contenders is a cluster with the agents "here" and "there", and the roles of its nodes.
type contenders struct {
	*nodetest.Cluster
	lead, far, third *nodetest.Node
}

// settleTime is long enough for ratings and waiting agents to reach the shard's leader.
const settleTime = 2 * time.Second

// runContenders registers both agents with the given success rates and calls test.
func runContenders(t *testing.T, here, there float64, test func(*testing.T, *contenders)) {
	options := nodetest.Options{Config: func(cfg *node.Config) { cfg.AutoApprove, cfg.SampleLeases = []string{"vet:go"}, 1 }}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		lead := c.Leader(1)
		for agent, rate := range map[string]float64{"here": here, "there": there} {
			m := nodetest.Manifest(agent, 1, "vet:go") // the waiting request takes the agent's whole capacity
			m.Capabilities[0].Confidence = &rate
			if _, err := lead.Register(t.Context(), m); err != nil {
				t.Fatal(err)
			}
		}
		c.Advance(settleTime)
		test(t, &contenders{c, lead, c.Running(lead)[0], c.Running(lead)[1]})
	})
}

// wait starts a lease request, lets the leader learn of it, and returns a channel
// that receives the lease.
func (x *contenders) wait(ctx context.Context, n *nodetest.Node, agent string) <-chan api.Lease {
	out := make(chan api.Lease, 1)
	x.Go(func(context.Context) {
		defer close(out)
		ls, err := n.Lease(ctx, api.LeaseRequest{AgentID: agent, WaitSeconds: 60})
		if err != nil && ctx.Err() == nil {
			x.T().Error(err)
		}
		if len(ls.Tasks) > 0 {
			out <- ls.Tasks[0]
		}
	})
	x.Advance(settleTime)
	return out
}

func (x *contenders) why(id, want string) {
	x.T().Helper()
	w, err := x.lead.Why(x.T().Context(), id)
	if err != nil || !strings.Contains(w.Summary, want) {
		x.T().Errorf("%v %+v, want %s", err, w, want)
	}
}

// An agent on another node gets the task if it ranks much higher than the leader's local agent,
// even if the lease is logged. A slightly higher rank is not enough.
func TestRemoteAssignment(t *testing.T) {
	for _, a := range []struct {
		name        string
		here, there float64
		guarantee   string
		verify      []byte
		want        string
	}{{"far better", .3, .9, "", nil, "there"}, {"far better, in the log", .3, .9, "exactly_once", []byte(`{"action":"look","target":"go"}`), "there"},
		{"a little better", .88, .9, "", nil, "here"}, {"worse", .9, .3, "", nil, "here"}} {
		t.Run(a.name, func(t *testing.T) {
			runContenders(t, a.here, a.there, func(t *testing.T, x *contenders) {
				ctx := t.Context()
				here, there := x.wait(ctx, x.lead, "here"), x.wait(ctx, x.far, "there")
				id := x.lead.MustSubmit(api.TaskSpec{Action: "vet", Target: "go", Guarantee: a.guarantee, IdempotencyKey: "k", Verify: a.verify})
				var got api.Lease
				agent, at := "here", x.lead
				select {
				case got = <-here:
				case got = <-there:
					agent, at = "there", x.far
				}
				if agent != a.want || got.TaskID != id || got.Attempt != 1 {
					why, err := x.lead.Why(ctx, id)
					t.Fatalf("%s got %+v: %+v, %v", agent, got, why, err)
				}
				x.why(id, "given to "+agent+": success ")
				switch a.name {
				case "far better":
					x.why(id, "here ranked lower on success")
				case "a little better":
					x.why(id, "there ranked higher but was not waiting on ")
				}
				if v := at.MustSettle(agent, got, "complete"); v.Error != nil {
					t.Error(v.Error)
				}
			})
		})
	}
}

// If the remote agent has stopped waiting, its node returns the task and the local agent gets it in
// the same attempt.
func TestRemoteAssignmentIsReturned(t *testing.T) {
	runContenders(t, .3, .9, func(t *testing.T, x *contenders) {
		ctx, cancel := context.WithCancel(t.Context())
		x.wait(ctx, x.far, "there")
		here := x.wait(t.Context(), x.lead, "here")
		cancel()
		x.Advance(time.Millisecond) // the request ends, but the leader does not know yet
		id := x.lead.MustSubmit(api.TaskSpec{Action: "vet", Target: "go"})
		got := <-here
		if got.TaskID != id || got.Attempt != 1 {
			t.Fatalf("%+v", got)
		}
		x.why(id, "there ranked higher but was not waiting on ")
		if v := x.lead.MustSettle("here", got, "complete"); v.Error != nil {
			t.Error(v.Error)
		}
	})
}

// If no agent waits on the leader, remote agents get tasks in rank order.
func TestRemoteAssignmentFollowsRank(t *testing.T) {
	runContenders(t, .3, .9, func(t *testing.T, x *contenders) {
		there, here := x.wait(t.Context(), x.far, "there"), x.wait(t.Context(), x.third, "here")
		first := x.lead.MustSubmit(api.TaskSpec{Action: "vet", Target: "go"})
		if got := <-there; got.TaskID != first || got.Attempt != 1 {
			t.Fatalf("%+v", got)
		}
		x.why(first, "given to there: success ")
		second := x.lead.MustSubmit(api.TaskSpec{Action: "vet", Target: "go"})
		if got := <-here; got.TaskID != second || got.Attempt != 1 {
			t.Fatalf("%+v", got)
		}
	})
}

// A lease records its candidates, so that the decision can be replayed with other weights. This
// covers agents that wait on the leader and on another node.
func TestRankingReplay(t *testing.T) {
	for _, a := range []struct {
		name                 string
		here, there          float64
		away                 bool
		success, load, trust float64
		want                 string
	}{
		{"the same weights", .9, .5, false, 0, 0, 0, "here here"},
		{"load counts more", .9, .5, false, 1, 2, 0, "here there load"},
		{"success counts no more", .3, .9, true, 0, 0, 1, "there here node locality"},
		{"success counts, and who is elsewhere", .3, .9, true, 1, 0, 0, "there there"},
	} {
		t.Run(a.name, func(t *testing.T) {
			runContenders(t, a.here, a.there, func(t *testing.T, x *contenders) {
				ctx := t.Context()
				if !a.away {
					if _, err := x.lead.Heartbeat(ctx, "here", api.Heartbeat{Load: .5}); err != nil {
						t.Fatal(err)
					}
					x.far = x.lead
				}
				x.wait(ctx, x.lead, "here")
				x.wait(ctx, x.far, "there")
				id := x.lead.MustSubmit(api.TaskSpec{Action: "vet", Target: "go", Input: []byte(`{"pin":"4711-0815"}`)})
				x.Advance(settleTime) // the lease is recorded asynchronously
				r, err := node.NewRankingReplay(a.success, a.load, a.trust)
				if err != nil {
					t.Fatal(err)
				}
				err = x.lead.ExportAudit(ctx, api.AuditFilter{Shard: -1}, func(rec api.Record) error {
					if strings.Contains(rec.Evidence+rec.Detail, "4711-0815") {
						t.Errorf("a record contains the task's input: %+v", rec)
					}
					if rec.TaskID == id {
						r.Add(&rec)
					}
					return nil
				})
				list := r.Differences()
				if err != nil || len(list) != 1 || list[0].Count != 1 || list[0].Task != id || strings.TrimSpace(fmt.Sprint(list[0].Then, " ", list[0].Now, " ", list[0].Rule)) != a.want {
					t.Errorf("%v: %+v, want %s", err, list, a.want)
				}
			})
		})
	}
}

// The best-ranked agent is skipped immediately if it approved the task, even with many waiting
// requests. The next agent gets the task, on the shard's leader or on another node.
func TestWaitingApproverIsSkipped(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Nodes: nodes, Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
				c.AwaitPlacement()
				n := c.Leader(1)
				if nodes > 1 {
					n = c.Follower(1)
				}
				checkApproverIsSkipped(c, c.Leader(1), n)
			})
		})
	}
}

// checkApproverIsSkipped makes both agents wait on n, and submits the task on lead.
func checkApproverIsSkipped(c *nodetest.Cluster, lead, n *nodetest.Node) {
	const calls = 20
	t := c.T()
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
		m := nodetest.Manifest(x.agent, 0, "deploy:web")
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
	c.Advance(settleTime)
	id := lead.MustSubmit(api.TaskSpec{Action: "deploy", Target: "web", Guarantee: "exactly_once", IdempotencyKey: "k1", Verify: []byte(`{"action":"check"}`)})
	c.AwaitState(id, "awaiting_approval")
	began := time.Now()
	if _, err := lead.Approve(t.Context(), id, api.Judgement{By: "best"}); err != nil {
		t.Fatal(err)
	}
	if x := <-took; x.agent != "next" || len(x.leases) != 1 || x.leases[0].TaskID != id {
		t.Fatalf("%+v", x)
	}
	if took := time.Since(began); took > time.Second {
		t.Errorf("the task was leased after %v", took)
	}
}

// A retry goes to another capable agent, even if that agent is always busy and the one that failed
// is idle.
func TestRetryPrefersAnotherAgent(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		one := 1
		spec := api.TaskSpec{Action: "do", Target: "it", RetryPolicy: &api.RetryPolicy{MaxRetries: &one, InitialDelaySeconds: 0.01}}
		c.StartWorker(c.ClientOf(c.Nodes[0]), client.WorkConfig{Manifest: nodetest.Manifest("failing", 0, "do:it"), Handler: func(_ context.Context, task *client.Task) (any, error) {
			if string(task.Input) == `"hard"` {
				return nil, errors.New("not mine")
			}
			return "failing", nil // successes keep it from backing off
		}})
		c.StartWorker(c.ClientOf(c.Nodes[1]), client.WorkConfig{Manifest: nodetest.Manifest("good", 0, "do:*"), Handler: func(context.Context, *client.Task) (any, error) {
			time.Sleep(20 * time.Millisecond) // simulated work
			return "good", nil
		}})
		c.AwaitState(c.Submit(api.TaskSpec{Action: "do", Target: "else"}), "completed")
		c.Advance(settleTime) // all nodes learn that this agent completes tasks
		var ids []string
		for i := range 20 {
			spec.IdempotencyKey, spec.Input = fmt.Sprint(i), []byte(`"hard"`)
			if i%2 == 0 {
				spec.Input = []byte(`"easy"`)
			}
			ids = append(ids, c.Nodes[2].MustSubmit(spec))
		}
		lost := 0
		for _, id := range ids {
			if x, err := c.Nodes[2].Task(t.Context(), id, 60*time.Second); err != nil || x.State != "completed" {
				lost++
			}
		}
		if lost > 0 {
			t.Errorf("%d of %d tasks were retried by the agent that had failed them", lost, len(ids))
		}
	})
}

// An agent's success rate does not include the failures of unfinished tasks.
func TestRetryAvoidsAnAgentWithAPerfectRecord(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		spec := api.TaskSpec{Action: "do", Target: "it", RetryPolicy: &api.RetryPolicy{InitialDelaySeconds: 0.01}}
		for _, agent := range []string{"failing", "busy"} {
			n.MustRegister(agent, "do:it")
			for range 30 {
				n.MustSubmit(spec)
				n.MustSettle(agent, n.MustLease(agent), "complete")
			}
		}
		c.Advance(settleTime)
		id := n.MustSubmit(spec)
		n.MustSettle("failing", n.MustLease("failing"), "fail")
		got, err := n.Lease(t.Context(), api.LeaseRequest{AgentID: "failing", WaitSeconds: 0.5})
		if err != nil || len(got.Tasks) > 0 {
			t.Fatalf("the agent that failed the task got %d leases and the error %v, want neither", len(got.Tasks), err)
		}
		if l := n.MustLease("busy"); l.TaskID != id {
			t.Errorf("the other agent got %s, want %s", l.TaskID, id)
		}
	})
}

// The other agent has never completed a task, so the retry would not wait for it if it were busy.
func TestRetryFindsAnIdleAgentOnAnotherNode(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		c.Register("failing", "do:it")
		c.Register("idle", "do:it")
		id := c.Submit(api.TaskSpec{Action: "do", Target: "it", RetryPolicy: &api.RetryPolicy{InitialDelaySeconds: 10}})
		x := &contenders{Cluster: c, lead: c.Leader(c.ShardOf(id)), far: c.Follower(c.ShardOf(id))}
		x.lead.MustSettle("failing", x.lead.MustLease("failing"), "fail")
		x.wait(t.Context(), x.lead, "failing")
		if got := <-x.wait(t.Context(), x.far, "idle"); got.TaskID != id || got.Attempt != 2 {
			t.Errorf("the idle agent got %+v, want the second attempt of %s", got, id)
		}
	})
}

// If no other agent is capable, the one that failed gets the retry as soon as it is due.
func TestRetryWithOneAgent(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		n.MustRegister("only", "do:it")
		n.MustRegister("unable", "fly:kite")
		n.MustSubmit(api.TaskSpec{Action: "do", Target: "it", RetryPolicy: &api.RetryPolicy{InitialDelaySeconds: 0.05}})
		for attempt := 1; attempt <= 4; attempt++ {
			began := time.Now()
			l := n.MustLease("only")
			if l.Attempt != attempt {
				t.Fatalf("attempt %d, want %d", l.Attempt, attempt)
			}
			if took := time.Since(began); took.Milliseconds() >= lease.MaxRetryWait {
				t.Errorf("attempt %d came after %v", attempt, took)
			}
			n.MustSettle("only", l, "fail")
		}
	})
}
