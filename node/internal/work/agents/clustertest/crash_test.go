//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// crashingWorker is a worker process under a supervisor. The task run:poison kills it.
type crashingWorker struct {
	id          string
	newIDs, sdk bool // each process has another ID; it uses package durable instead of a stream
	slots       int
	crashAfter  time.Duration
	takes       time.Duration // of a healthy task
	kill        chan struct{}
	starts      *atomic.Int32 // counts the handler's calls; optional
}

func (w crashingWorker) handle(ctx context.Context, poison bool) error {
	if w.starts != nil {
		w.starts.Add(1)
	}
	takes := w.takes
	if poison {
		takes = w.crashAfter
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(takes):
	}
	if !poison {
		return nil
	}
	select {
	case w.kill <- struct{}{}:
	case <-ctx.Done():
	}
	<-ctx.Done()
	return ctx.Err()
}

func (w crashingWorker) config(c *nodetest.Cluster, id string) client.WorkConfig {
	return client.WorkConfig{Manifest: c.Manifest(id, "run:good", "run:poison"), Concurrency: w.slots, Drain: time.Millisecond,
		Handler: func(ctx context.Context, t *client.Task) (any, error) {
			return nil, w.handle(ctx, t.Target == "poison")
		}}
}

func (w crashingWorker) run(ctx context.Context, c *nodetest.Cluster, cl *client.Client, id string) {
	if !w.sdk {
		_ = cl.WorkWith(ctx, w.config(c, id)) // ends with the process
		return
	}
	app := newApp(c, cl)
	for _, target := range []string{"good", "poison"} {
		durable.Task(app, "run:"+target, func(ctx context.Context, _ any) (any, error) { return nil, w.handle(ctx, target == "poison") })
	}
	_ = app.Run(ctx, durable.RunConfig{AgentID: id, Slots: w.slots, Drain: -1})
}

// processClient returns a client that stops retrying once its process has ended.
func processClient(process context.Context, c *nodetest.Cluster, host *nodetest.Host) *client.Client {
	cl, err := client.New(client.Config{URLs: c.URLs(), Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
		if process.Err() != nil {
			return nil, api.Errorf(400, 2, "process_ended", api.RetryNo, "the process has ended")
		}
		return host.Dial(ctx, network, addr)
	}})
	if err != nil {
		c.T().Error(err)
	}
	return cl
}

func newApp(c *nodetest.Cluster, cl *client.Client) *durable.App {
	app, err := durable.New(durable.Config{Client: cl, Connection: client.Connection{Logger: slog.New(slog.DiscardHandler)}})
	if err != nil {
		c.T().Error(err)
	}
	return app
}

// supervise restarts the worker 200 ms after each crash, and returns the channel that kills it.
func (w crashingWorker) supervise(c *nodetest.Cluster) chan<- struct{} {
	w.kill = make(chan struct{})
	c.Go(func(ctx context.Context) {
		for life := 0; ctx.Err() == nil; life++ {
			id := w.id
			if w.newIDs {
				id += fmt.Sprint("-", life)
			}
			host := c.NewHost()
			process, end := context.WithCancel(ctx)
			cl := processClient(process, c, host)
			c.Go(func(context.Context) { w.run(process, c, cl, id) })
			select {
			case <-w.kill:
				host.Crash()
			case <-ctx.Done():
			}
			end()
			time.Sleep(200 * time.Millisecond) // the restart delay, in virtual time
		}
	})
	return w.kill
}

func expectCulprit(t *testing.T, c *nodetest.Cluster, id string) {
	t.Helper()
	if x := c.AwaitState(id, "failed"); x.Attempts != 4 || !strings.Contains(x.LastError, "ran alone") {
		t.Errorf("the poison task has %d attempts and error %q, want 4 and the cause", x.Attempts, x.LastError)
	}
	why, err := c.Admin.Why(t.Context(), id)
	if err != nil || !slices.ContainsFunc(why.Details, func(s string) bool { return strings.Contains(s, "crashes its worker") }) {
		t.Errorf("why: %+v, %v; want the task named as the cause", why, err)
	}
}

// awaitCompletedInAnyOrder applies the usual timeout to each completion, because suspects run one at a time, in any order.
func awaitCompletedInAnyOrder(c *nodetest.Cluster, ids []string) {
	c.T().Helper()
	for open := slices.Clone(ids); len(open) > 0; {
		c.Eventually("another task to complete", func() error {
			before := len(open)
			open = slices.DeleteFunc(open, func(id string) bool { return c.Task(id).State == "completed" })
			if len(open) == before {
				return fmt.Errorf("%d tasks have not completed; task %s is %s", before, open[0], c.Task(open[0]).State)
			}
			return nil
		})
	}
}

func TestOnlyThePoisonTaskFails(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	const quick, usual = 500 * time.Millisecond, 3 * time.Second
	for name, x := range map[string]struct {
		crashingWorker
		workers, poison, healthy int
		attemptTimeout           float64
	}{
		"one worker":        {crashingWorker{newIDs: true, crashAfter: quick, takes: usual}, 1, 1, 6, 0},
		"same ID":           {crashingWorker{crashAfter: quick, takes: usual}, 1, 1, 6, 0},
		"SDK":               {crashingWorker{sdk: true, newIDs: true, crashAfter: quick, takes: usual}, 1, 1, 6, 0},
		"SDK, same ID":      {crashingWorker{sdk: true, crashAfter: quick, takes: usual}, 1, 1, 6, 0},
		"three workers":     {crashingWorker{sdk: true, newIDs: true, crashAfter: quick, takes: usual}, 3, 1, 20, 0},
		"backlog":           {crashingWorker{newIDs: true, crashAfter: quick, takes: usual}, 2, 4, 80, 0},
		"long neighbours":   {crashingWorker{newIDs: true, crashAfter: quick, takes: 70 * time.Second}, 1, 1, 3, 0},
		"slow crash":        {crashingWorker{newIDs: true, crashAfter: 20 * time.Second, takes: 40 * time.Second}, 1, 1, 3, 0},
		"leases in the log": {crashingWorker{newIDs: true, crashAfter: quick, takes: usual}, 1, 2, 6, 3600},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Shards: 4, Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
				var poison, healthy []string
				for i := range x.healthy {
					if i%(x.healthy/x.poison) == 0 {
						poison = append(poison, c.Submit(api.TaskSpec{Action: "run", Target: "poison", AttemptTimeoutSeconds: x.attemptTimeout}))
					}
					healthy = append(healthy, c.Submit(api.TaskSpec{Action: "run", Target: "good", AttemptTimeoutSeconds: x.attemptTimeout}))
				}
				for i := range x.workers {
					x.id = fmt.Sprint("w", i)
					x.slots = 8
					x.supervise(c)
				}
				if x.sdk && !x.newIDs {
					c.Advance(3 * time.Minute) // the leases of its former processes must expire
				}
				awaitCompletedInAnyOrder(c, healthy)
				for _, id := range poison {
					expectCulprit(t, c, id)
				}
			})
		})
	}
}

func TestHandoffWaitsForATaskThatRunsAlone(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("sender", "run:good")
		c.Register("receiver", "run:good", "run:poison")
		c.Submit(api.TaskSpec{Action: "run", Target: "good", LeaseSeconds: 3600})
		held := c.Lease("sender")
		c.Submit(api.TaskSpec{Action: "run", Target: "poison", LeaseSeconds: 5})
		for range 3 {
			c.Lease("receiver")
			c.Advance(15 * time.Second) // the lease expires
		}
		alone := c.Lease("receiver")
		offer, err := c.Admin.Offer(t.Context(), api.Offer{TaskID: held.TaskID, AgentID: "sender", Epoch: held.Epoch, ToAgent: "receiver"})
		if err != nil {
			t.Fatal(err)
		}
		accept := func(want string) {
			t.Helper()
			if got, err := c.Admin.AcceptHandoff(t.Context(), offer.HandoffID, api.HandoffReply{AgentID: "receiver"}); err != nil || got.State != want {
				t.Fatalf("the handoff is %q (%v), want %q", got.State, err, want)
			}
		}
		accept(api.HandoffQueued)
		c.Settle("receiver", alone, api.Settlement{Verdict: "complete"})
		accept(api.HandoffAccepted)
	})
}

func TestFleetRecoversSoonFromRepeatedCrashes(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4, Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		ids := c.Nodes[0].MustSubmitMany(200, api.TaskSpec{Action: "run", Target: "good"})
		kill := crashingWorker{id: "w", newIDs: true, slots: 200, takes: 10 * time.Second}.supervise(c)
		for range 2 {
			c.Advance(7 * time.Second)
			kill <- struct{}{}
		}
		began := time.Now()
		c.Advance(5 * time.Second)
		c.AwaitState(c.Submit(api.TaskSpec{Action: "run", Target: "good"}), "completed")
		if took := time.Since(began); took > 16*time.Second {
			t.Errorf("a new task was finished after %v, want no wait", took)
		}
		for _, id := range ids {
			if x := c.AwaitState(id, "completed"); x.Attempts != 3 {
				t.Fatalf("%d attempts, want 3", x.Attempts)
			}
		}
		if took := time.Since(began); took > 80*time.Second {
			t.Errorf("2,000 s of work took %v, want at most 80 s", took)
		}
	})
}

func TestPoisonTaskEndsABootLoop(t *testing.T) {
	for name, w := range map[string]crashingWorker{
		"instant crash, one slot": {slots: 1, takes: time.Second},
		"instant crash":           {slots: 8, takes: 3 * time.Second},
		"instant crash, new IDs":  {slots: 8, takes: 3 * time.Second, newIDs: true},
		"late crash":              {slots: 8, takes: 3 * time.Second, crashAfter: 2 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
				n := c.Nodes[0]
				poison := c.Submit(api.TaskSpec{Action: "run", Target: "poison"})
				healthy := n.MustSubmitMany(12, api.TaskSpec{Action: "run", Target: "good"})
				w.kill = make(chan struct{})
				for crashes, crashed := 0, true; crashed; crashes++ {
					if crashes > 5 {
						t.Fatalf("%d crashes, want at most 5", crashes)
					}
					id, process := "device", n.Node
					if w.newIDs {
						id += fmt.Sprint(crashes)
					}
					c.Go(func(ctx context.Context) { _ = process.WorkWith(ctx, w.config(c, id)) })
					select {
					case <-w.kill:
						n.Kill()
						n.Restart()
					case <-time.After(3 * time.Minute):
						crashed = false
					}
				}
				for _, id := range healthy {
					c.AwaitState(id, "completed")
				}
				expectCulprit(t, c, poison)
			})
		})
	}
}

// Every node embeds a worker, so the task may end the very leader that would count the crash.
func TestPoisonTaskEndsACrashLoopOfLeaders(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4, Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		poison := c.Submit(api.TaskSpec{Action: "run", Target: "poison"})
		for crashes, crashed := 0, true; crashed; crashes++ {
			if crashes > 5 {
				t.Fatalf("%d crashes, want at most 5", crashes)
			}
			n := c.Leader(c.ShardOf(poison))
			w := crashingWorker{slots: 8, kill: make(chan struct{})}
			process := n.Node
			c.Go(func(ctx context.Context) { _ = process.WorkWith(ctx, w.config(c, fmt.Sprint("device", crashes))) })
			select {
			case <-w.kill:
				n.Kill()
				n.Restart()
				c.AwaitReady()
				c.Advance(time.Minute) // the leaders settle
			case <-time.After(3 * time.Minute):
				crashed = false
			}
		}
		expectCulprit(t, c, poison)
	})
}
