//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// movingAgent holds one task, and opens HTTP/1.1 sessions as the SDKs do.
type movingAgent struct {
	c                 *nodetest.Cluster
	leader, old, next *nodetest.Node
	keepalives        bool
	task              string
	process           string
}

func runMovingAgent(t *testing.T, keepalives bool, test func(a *movingAgent)) {
	runMovingAgentWith(t, nil, keepalives, test)
}

func runMovingAgentWith(t *testing.T, config func(*node.Config), keepalives bool, test func(a *movingAgent)) {
	nodetest.Run(t, nodetest.Options{Nodes: 5, Shards: 1, Latency: time.Millisecond, Config: config}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		a := &movingAgent{c: c, leader: c.Leader(0), keepalives: keepalives, process: "first"}
		others := c.Running(a.leader, c.Leader(1))
		a.old, a.next = others[0], others[1]
		c.Register("w", "build:go")
		a.task = c.Submit(build(time.Hour))
		a.leader.MustLease("w")
		test(a)
	})
}

func (a *movingAgent) connect(n *nodetest.Node) (closeSession func()) {
	return a.connectFrom(a.c.NewHost(), n)
}

func (a *movingAgent) connectFrom(host *nodetest.Host, n *nodetest.Node) (closeSession func()) {
	t := a.c.T()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, n.URL+"/v1/agents/w/session", http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set(api.ProcessHeader, a.process)
	request.Header.Set(api.KeepalivesHeader, strconv.FormatBool(a.keepalives))
	response, err := host.HTTP().Do(request)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("session: %v, %v; want status 200", response, err)
	}
	return func() {
		host.CloseConns()
		response.Body.Close()
	}
}

// moveUnnoticed moves the session while the old node is unplugged. That node sees the close when it returns.
func (a *movingAgent) moveUnnoticed() (closeSession func()) {
	closeOld := a.connect(a.old)
	a.c.Advance(2 * time.Second)
	a.old.Host.Unplug()
	a.c.Advance(10 * time.Second)
	closeSession = a.connect(a.next)
	closeOld()
	a.c.Advance(3 * time.Second)
	return closeSession
}

// leaveStaleSession moves the session while the old node is unplugged. That node returns, but never sees the close.
func (a *movingAgent) leaveStaleSession() (closeSession func()) {
	host := a.c.NewHost()
	a.c.T().Cleanup(a.connectFrom(host, a.old))
	host.Unplug()
	a.old.Host.Unplug()
	a.c.Advance(10 * time.Second)
	closeSession = a.connect(a.next)
	a.c.Advance(time.Second)
	a.old.Host.Plug()
	a.c.Advance(5 * time.Second)
	return closeSession
}

func (a *movingAgent) expect(agentState string, keepsLease bool) {
	t := a.c.T()
	t.Helper()
	if agent, err := a.leader.Agent(t.Context(), "w"); err != nil || agent.State != agentState {
		t.Errorf("the agent is %s (%s, error %v), want %s", agent.State, agent.StateReason, err, agentState)
	}
	if task := a.leader.MustTask(a.task); (task.State == "assigned") != keepsLease {
		t.Errorf("the task is %s (%s); want it assigned: %v", task.State, task.LastError, keepsLease)
	}
}

func TestReturningNodeEndsNoLeaseOfAMovedAgent(t *testing.T) {
	for _, keepalives := range []bool{true, false} {
		t.Run(fmt.Sprint("keepalives ", keepalives), func(t *testing.T) {
			runMovingAgent(t, keepalives, func(a *movingAgent) {
				closeSession := a.moveUnnoticed()
				a.old.Host.Plug()
				a.c.Advance(5 * time.Second)
				a.expect(api.AgentHealthy, true)
				closeSession()
				a.c.Advance(1500 * time.Millisecond)
				a.expect(api.AgentOffline, false)
			})
		})
	}
}

// The close can arrive long after the node's return, because TCP backs off. Another node may lead by then.
func TestNewLeaderEndsNoLeaseOfAMovedAgent(t *testing.T) {
	runMovingAgent(t, true, func(a *movingAgent) {
		closeOld := a.connect(a.old)
		a.c.Partition(a.old)
		a.c.Advance(10 * time.Second)
		defer a.connect(a.next)()
		a.c.Advance(time.Second)
		a.c.Heal()
		a.c.Advance(5 * time.Second)
		a.c.TransferLeader(0, a.next)
		a.c.Advance(100 * time.Millisecond)
		closeOld()
		a.c.Advance(3 * time.Second)
		a.expect(api.AgentHealthy, true)
	})
}

func TestStaleSessionDoesNotDelayAnImmediateExit(t *testing.T) {
	runMovingAgent(t, true, func(a *movingAgent) {
		defer a.connect(a.old)()
		a.c.Advance(6 * time.Second)
		a.c.CutOneWay(a.next.Host, a.old.Host) // the old node misses the announcement
		closeSession := a.connect(a.next)
		closeSession()
		a.c.Advance(1500 * time.Millisecond)
		a.expect(api.AgentOffline, false)
	})
}

// The isolated node sees the close at once, but its report waits for a leader.
func TestDelayedReportEndsNoLeaseOfAMovedAgent(t *testing.T) {
	runMovingAgent(t, true, func(a *movingAgent) {
		a.c.Partition(a.old)
		a.c.Advance(10 * time.Second)
		closeOld := a.connect(a.old)
		a.c.Advance(2 * time.Second)
		defer a.connect(a.next)()
		closeOld()
		a.c.Advance(7 * time.Second)
		a.c.Heal()
		a.c.Advance(5 * time.Second)
		a.expect(api.AgentHealthy, true)
	})
}

func TestReturningNodeEndsNoLeaseOfAMovedDurableWorker(t *testing.T) {
	runMovingAgent(t, true, func(a *movingAgent) {
		app, err := durable.New(durable.Config{Client: a.c.Client(client.Config{URLs: []string{a.old.URL, a.next.URL}}), IdentifyProcess: true})
		if err != nil {
			a.c.T().Fatal(err)
		}
		var starts atomic.Int32
		durable.Task(app, "hold:it", func(ctx context.Context, _ any) (any, error) {
			starts.Add(1)
			<-ctx.Done()
			return nil, ctx.Err()
		})
		a.c.Go(func(ctx context.Context) { _ = app.Run(ctx, durable.RunConfig{Drain: -1}) })
		id := a.c.Submit(api.TaskSpec{Action: "hold", Target: "it", LeaseSeconds: 3600})
		a.c.Advance(10 * time.Second)
		a.old.Host.Unplug()
		a.c.Advance(22 * time.Second)
		a.old.Host.Plug()
		a.c.Advance(10 * time.Second)
		if task := a.leader.MustTask(id); starts.Load() != 1 || task.LastError != "" {
			a.c.T().Errorf("the task started %d times (%s), want once", starts.Load(), task.LastError)
		}
	})
}

// A client can outlive a run of its agent, so its sessions do not count as those of one process.
func TestRestartOnTheSameClientEndsTheLease(t *testing.T) {
	runMovingAgent(t, true, func(a *movingAgent) {
		cl := a.c.Client(client.Config{URLs: []string{a.old.URL, a.next.URL}})
		run := func(ctx context.Context) {
			for ctx.Err() == nil {
				_ = cl.Session(ctx, "w", nil, func(api.SessionEvent) {}) // it always ends with an error
			}
		}
		first, stop := context.WithCancel(a.c.T().Context())
		a.c.Go(func(context.Context) { run(first) })
		a.c.Advance(10 * time.Second)
		a.old.Host.Unplug()
		stop()
		if _, err := cl.Register(a.c.T().Context(), a.c.Manifest("w", "build:go")); err != nil { // moves the client
			a.c.T().Fatal(err)
		}
		a.c.Go(run)
		a.c.Advance(2 * time.Second)
		a.old.Host.Plug()
		a.c.Advance(2 * time.Second)
		if task := a.leader.MustTask(a.task); task.State == "assigned" {
			a.c.T().Error("the stopped run still holds its task")
		}
	})
}

func TestRestartAtAnotherNodeEndsTheLease(t *testing.T) {
	for name, process := range map[string][2]string{"identified": {"first", "second"}, "anonymous": {}} {
		t.Run(name, func(t *testing.T) {
			runMovingAgent(t, true, func(a *movingAgent) {
				a.process = process[0]
				crash := a.connect(a.old)
				a.c.Advance(2 * time.Second)
				a.c.Partition(a.old)
				crash()
				a.c.Advance(1500 * time.Millisecond)
				a.process = process[1]
				defer a.connect(a.next)()
				a.c.Advance(2500 * time.Millisecond)
				a.c.Heal()
				a.c.Advance(time.Second)
				if task := a.leader.MustTask(a.task); task.State == "assigned" {
					t.Error("the dead process still holds its task")
				}
			})
		})
	}
}

// An announcement alone does not show that the agent is alive.
func TestExitWithTheNewNodeEndsTheLease(t *testing.T) {
	runMovingAgent(t, true, func(a *movingAgent) {
		closeSession := a.moveUnnoticed()
		a.next.Kill()
		closeSession()
		a.old.Host.Plug()
		a.c.Advance(6 * time.Second)
		a.expect(api.AgentOffline, false)
	})
}

func TestStalledNodeDoesNotDelayAnExit(t *testing.T) {
	for _, profile := range []string{"lan", "wan"} {
		t.Run(profile, func(t *testing.T) {
			runMovingAgentWith(t, func(cfg *node.Config) { cfg.NetworkProfile = profile }, true, func(a *movingAgent) {
				closeSession := a.connect(a.next)
				a.c.Advance(2 * time.Second)
				closeSession()
				a.c.Advance(900 * time.Millisecond)
				a.old.Host.Unplug()
				a.c.Advance(130 * time.Millisecond)
				a.expect(api.AgentOffline, false)
			})
		})
	}
}

// The node that an agent has left does not delay the release of its tasks, whatever becomes of the old session.
func TestExitAfterAFailoverEndsTheLease(t *testing.T) {
	for name, failOver := range map[string]func(a *movingAgent) (closeSession func()){
		"the old node was killed": func(a *movingAgent) func() {
			defer a.connect(a.old)()
			a.c.Advance(3 * time.Second)
			a.old.Kill()
			return a.connect(a.next)
		},
		"the old session stays open": func(a *movingAgent) func() {
			return a.leaveStaleSession()
		},
		"the old node failed before it saw the close": func(a *movingAgent) func() {
			defer a.old.Kill()
			return a.leaveStaleSession()
		},
		"the old session was announced late": func(a *movingAgent) func() {
			a.c.CutOneWay(a.old.Host, a.leader.Host)
			defer a.connect(a.old)()
			a.c.Advance(100 * time.Millisecond)
			closeSession := a.connect(a.next)
			a.c.Advance(500 * time.Millisecond)
			a.c.Heal()
			a.c.Advance(10 * time.Second)
			a.old.Stop()
			return closeSession
		},
		"the old node returned first": func(a *movingAgent) func() {
			closeOld := a.connect(a.old)
			a.c.Partition(a.old)
			a.c.Advance(10 * time.Second)
			closeSession := a.connect(a.next)
			a.c.Advance(time.Second)
			a.c.Heal()
			a.c.Advance(6 * time.Second)
			closeOld()
			a.c.Advance(2 * time.Second)
			a.old.Kill()
			return closeSession
		},
	} {
		t.Run(name, func(t *testing.T) {
			runMovingAgent(t, true, func(a *movingAgent) {
				closeSession := failOver(a)
				a.c.Advance(2 * time.Second)
				closeSession()
				a.c.Advance(1500 * time.Millisecond)
				a.expect(api.AgentOffline, false)
			})
		})
	}
}
