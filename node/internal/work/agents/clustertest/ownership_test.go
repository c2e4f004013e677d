//go:build integration

package clustertest_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// run is one call of a handler.
type run struct {
	agent      string
	start, end time.Time
}

// observer runs workers whose handlers block until finish is closed, and records the calls.
type observer struct {
	c       *nodetest.Cluster
	started chan string
	finish  chan struct{}
	before  func(context.Context, *client.Client, string, *client.Task) // called first by each handler

	mu   sync.Mutex
	runs []*run
}

func observe(c *nodetest.Cluster) *observer {
	return &observer{c: c, started: make(chan string, 16), finish: make(chan struct{})}
}

// worker starts a worker whose first session is at a node, and returns its host.
func (o *observer) worker(id string, at *nodetest.Node, lines bool) *nodetest.Host {
	host := o.c.NewHost()
	connected := make(chan struct{})
	cl, err := client.New(client.Config{URLs: o.c.URLs(), Lines: lines, Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
		select {
		case <-connected:
		default:
			if !strings.HasSuffix(at.URL, "/"+addr) {
				return nil, errors.New("not the first node")
			}
		}
		return host.Dial(ctx, network, addr)
	}})
	if err != nil {
		panic(err)
	}
	m := o.c.Manifest(id, "build:go")
	o.c.Go(func(ctx context.Context) {
		defer cl.Close()
		_ = cl.WorkWith(ctx, client.WorkConfig{Manifest: m, Concurrency: 1, Drain: time.Millisecond, Handler: func(ctx context.Context, task *client.Task) (any, error) {
			r := &run{agent: id, start: time.Now()}
			o.mu.Lock()
			o.runs = append(o.runs, r)
			o.mu.Unlock()
			if o.before != nil {
				o.before(ctx, cl, id, task)
			}
			o.started <- id
			select {
			case <-o.finish:
			case <-ctx.Done():
			}
			o.mu.Lock()
			defer o.mu.Unlock()
			r.end = time.Now()
			return nil, nil
		}})
	})
	o.c.Advance(2 * time.Second)
	close(connected)
	return host
}

func (o *observer) snapshot() (runs []run) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, r := range o.runs {
		runs = append(runs, *r)
	}
	return runs
}

// completesOnce lets the handlers return, and checks that the first holder was the only one.
func (o *observer) completesOnce(t *testing.T, id, agent string) {
	t.Helper()
	close(o.finish)
	task := o.c.AwaitState(id, "completed")
	if runs := o.snapshot(); len(runs) != 1 || task.AgentID != agent || task.Attempts != 1 {
		t.Errorf("completed by %s in attempt %d; runs: %v", task.AgentID, task.Attempts, runs)
	}
}

func build(lease time.Duration) api.TaskSpec {
	return api.TaskSpec{Action: "build", Target: "go", LeaseSeconds: lease.Seconds()}
}

func eachTransport(t *testing.T, name string, test func(t *testing.T, c *nodetest.Cluster, lines bool)) {
	for transport, lines := range map[string]bool{"http2": false, "framed": true} {
		t.Run(name+"/"+transport, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) { test(t, c, lines) })
		})
	}
}

func TestLeaseSurvivesASilentLeader(t *testing.T) {
	eachTransport(t, "after a second", func(t *testing.T, c *nodetest.Cluster, lines bool) {
		o, leader := observe(c), c.Leader(1)
		o.worker("a", leader, lines)
		id := c.Submit(build(time.Hour))
		<-o.started
		o.worker("b", c.Follower(1), lines)
		leader.Host.Unplug()
		c.Advance(time.Minute)
		leader.Host.Plug()
		c.Advance(10 * time.Second)
		o.completesOnce(t, id, "a")
	})
	eachTransport(t, "with a reservation", func(t *testing.T, c *nodetest.Cluster, lines bool) {
		o, leader := observe(c), c.Leader(1)
		other := c.Follower(1)
		o.before = func(ctx context.Context, cl *client.Client, agent string, task *client.Task) {
			if r, err := cl.Reserve(ctx, api.NewReservation{AgentID: agent, Name: "db", TaskID: task.TaskID}, 0); err != nil || r.State != "held" {
				t.Errorf("%s: %+v, %v", agent, r, err)
			}
		}
		o.worker("a", leader, lines)
		id := c.Submit(build(time.Hour))
		<-o.started
		leader.Host.Unplug()
		o.worker("b", other, lines)
		c.Advance(time.Minute)
		if r, err := other.Reserve(t.Context(), []api.NewReservation{{AgentID: "b", Name: "db"}}, 0); err != nil || r[0].State == "held" {
			t.Errorf("a second holder: %+v, %v", r, err)
		}
		leader.Host.Plug()
		o.completesOnce(t, id, "a")
	})
}

func TestYoungLeaseThatIsLostIsRevokedAtOnce(t *testing.T) {
	eachTransport(t, "partition", func(t *testing.T, c *nodetest.Cluster, lines bool) {
		o, leader := observe(c), c.Leader(1)
		other := c.Follower(1)
		o.worker("a", leader, lines)
		id := c.Submit(build(time.Hour))
		<-o.started
		c.Partition(leader)
		o.worker("b", other, lines)
		select {
		case <-o.started:
		case <-time.After(time.Minute):
			why, err := other.Why(t.Context(), id)
			t.Fatalf("not reassigned: %+v, %v", why, err)
		}
		c.Heal()
		c.Advance(3 * time.Second)
		if runs := o.snapshot(); runs[0].end.IsZero() || !runs[1].end.IsZero() {
			t.Errorf("only the second holder may be running: %v", runs)
		}
	})
}

func TestSilentLinkDoesNotEndALease(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	for _, seconds := range []int{11, 30} {
		for _, oneWay := range []bool{false, true} {
			eachTransport(t, fmt.Sprintf("%ds one-way=%t", seconds, oneWay), func(t *testing.T, c *nodetest.Cluster, lines bool) {
				o := observe(c)
				host := o.worker("a", c.Follower(1), lines)
				id := c.Submit(build(time.Hour))
				<-o.started
				o.worker("b", c.Leader(1), lines)
				for _, n := range c.Nodes {
					if c.CutOneWay(n.Host, host); !oneWay {
						c.CutOneWay(host, n.Host)
					}
				}
				c.Advance(time.Duration(seconds) * time.Second)
				for _, n := range c.Nodes { // the close arrives well before the next connection
					c.Net.Uncut(host.Host, n.Host.Host)
				}
				c.Advance(3 * time.Second)
				c.Heal()
				c.Advance(20 * time.Second)
				o.completesOnce(t, id, "a")
			})
		}
	}
}

func TestSilentHolderStopsBeforeItsTaskMoves(t *testing.T) {
	eachTransport(t, "unplugged", func(t *testing.T, c *nodetest.Cluster, lines bool) {
		o := observe(c)
		host := o.worker("a", c.Follower(1), lines)
		c.Submit(build(40 * time.Second))
		<-o.started
		o.worker("b", c.Leader(1), lines)
		host.Unplug()
		<-o.started
		if runs := o.snapshot(); runs[0].end.IsZero() || runs[1].start.Sub(runs[0].start) < 40*time.Second {
			t.Errorf("runs: %v", runs)
		}
	})
}

func TestSilentLinkGetsNoNewTasks(t *testing.T) {
	eachTransport(t, "idle", func(t *testing.T, c *nodetest.Cluster, lines bool) {
		o := observe(c)
		o.worker("a", c.Leader(1), lines).Unplug()
		c.Advance(6 * time.Second)
		id := c.Submit(build(time.Hour))
		o.worker("b", c.Follower(1), lines)
		o.completesOnce(t, id, "b")
	})
}

func TestClosedConnectionEndsLeasesAtOnce(t *testing.T) {
	eachTransport(t, "crash", func(t *testing.T, c *nodetest.Cluster, lines bool) {
		o := observe(c)
		host := o.worker("a", c.Follower(1), lines)
		c.Submit(build(time.Hour))
		<-o.started
		o.worker("b", c.Leader(1), lines)
		c.Advance(45 * time.Second)
		host.Crash()
		crashed := time.Now()
		if <-o.started; time.Since(crashed) > 5*time.Second {
			t.Errorf("reassigned after %v", time.Since(crashed))
		}
	})
}

func TestRestartedAgentGivesUpItsOldLeases(t *testing.T) {
	eachTransport(t, "power cut", func(t *testing.T, c *nodetest.Cluster, lines bool) {
		o, leader := observe(c), c.Leader(1)
		other := c.Follower(1)
		host := o.worker("a", leader, lines)
		c.Submit(build(time.Hour))
		<-o.started
		c.Advance(time.Second)
		host.Unplug()
		host.Crash()
		leader.Kill()
		cut := time.Now()
		o.worker("a", other, lines)
		if <-o.started; time.Since(cut) > 15*time.Second {
			t.Errorf("started again after %v", time.Since(cut))
		}
	})
}

func TestExtendedLeaseSurvivesARestart(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("a", "build:go")
		id := c.Submit(build(10 * time.Second))
		l := c.Lease("a")
		if _, err := c.Admin.Renew(t.Context(), id, api.Claim{AgentID: "a", Epoch: l.Epoch, LeaseSeconds: 900}); err != nil {
			t.Fatal(err)
		}
		c.Nodes[0].Kill()
		c.Nodes[0].Restart()
		c.Advance(14 * time.Minute)
		if task := c.Task(id); task.AgentID != "a" || task.Epoch != l.Epoch || task.LastError != "" {
			t.Errorf("%+v", task)
		}
		c.AwaitState(id, "ready")
	})
}

func TestDeposedLeaderAcknowledgesNoRenewal(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("a", "build:go")
		id := c.Submit(build(time.Minute))
		l := c.Lease("a")
		c.Advance(2 * time.Second)
		leader := c.Leader(1)
		c.Partition(leader)
		if r, err := leader.Renew(t.Context(), id, api.Claim{AgentID: "a", Epoch: l.Epoch}); err == nil {
			t.Errorf("acknowledged without a quorum: %+v", r)
		}
	})
}

func TestAttemptTimeLimitIgnoresRenewals(t *testing.T) {
	for guarantee, want := range map[string]string{"at_least_once": "failed", "exactly_once": "unknown"} {
		t.Run(guarantee, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
				c.Register("a", "build:go")
				spec := build(time.Minute)
				spec.Guarantee, spec.AttemptTimeoutSeconds, spec.RetryPolicy = guarantee, 30, &api.RetryPolicy{MaxRetries: new(0)}
				if guarantee == "exactly_once" {
					spec.Verify = []byte(`{"person":"ann"}`)
				}
				id := c.Submit(spec)
				if c.Task(id).State == "awaiting_approval" {
					if _, err := c.Admin.Approve(t.Context(), id, api.Judgement{By: "ann"}); err != nil {
						t.Fatal(err)
					}
				}
				claim := api.Claim{AgentID: "a", Epoch: c.Lease("a").Epoch}
				c.Advance(10 * time.Second)
				_, err := c.Admin.Start(t.Context(), id, claim)
				started := time.Now()
				c.Advance(5 * time.Second)
				c.Leader(1).Kill()
				for err == nil && time.Since(started) < time.Minute {
					c.Advance(time.Second)
					_, err = c.Admin.Start(t.Context(), id, claim)
				}
				if took, task := time.Since(started), c.Task(id); took < 30*time.Second || took > 33*time.Second || task.State != want || task.LastError != "attempt_timeout" {
					t.Errorf("after %v: %v; the task is %s: %s", took, err, task.State, task.LastError)
				}
			})
		})
	}
}

func TestLeaseOutlastsARestartThatItsHolderDoesNotSee(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		o := observe(c)
		host := o.worker("a", c.Nodes[0], true)
		id := c.Submit(build(time.Hour))
		<-o.started
		host.Unplug()
		c.Nodes[0].Restart()
		o.worker("b", c.Nodes[0], true)
		c.Advance(time.Minute)
		host.Plug()
		c.Advance(20 * time.Second)
		o.completesOnce(t, id, "a")
	})
}

func TestStoppingNodeIsAssignedNoTasks(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("a", "build:go")
		leader, leaving := c.Leader(1), c.Follower(1)
		_, err := leaving.Lease(t.Context(), api.LeaseRequest{AgentID: "a", Max: 1, WaitSeconds: 2}) // announces a as idle
		if err != nil {
			t.Fatal(err)
		}
		c.Go(func(context.Context) { leaving.Stop() })
		<-leaving.Router().Ctx.Done()
		if _, err := leader.Submit(t.Context(), []api.TaskSpec{build(time.Hour)}, "test"); err != nil {
			t.Fatal(err)
		}
		c.Advance(time.Second)
		if got, err := leader.Lease(t.Context(), api.LeaseRequest{AgentID: "a", Max: 1, WaitSeconds: 5}); err != nil || len(got.Tasks) != 1 {
			t.Errorf("%+v, %v", got, err)
		}
	})
}
