//go:build e2e

package workertest_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/internal/abandon"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const testSlots = 2

// A goWorker is one of the ways to run a Go handler.
type goWorker struct {
	name      string
	inProcess bool
	usesSDK   bool
	drain     time.Duration // the default
}

var goWorkers = []goWorker{
	{"Client.Work", false, false, time.Minute},
	{"Node.Work", true, false, 5 * time.Second},
	{"durable", false, true, 25 * time.Second},
	{"durable in process", true, true, 5 * time.Second},
}

// A runningWorker is a worker for pay:bank with a new ID and default options.
type runningWorker struct {
	stop  context.CancelFunc
	ended chan error
}

func (g goWorker) start(c *nodetest.Cluster, handler func(context.Context) (any, error)) runningWorker {
	t := c.T()
	ctx, stop := context.WithCancel(t.Context())
	w := runningWorker{stop, make(chan error, 1)}
	cl, n := c.Client(client.Config{}), c.Nodes[0].Node
	var err error
	if g.inProcess {
		cl, err = n.Client(client.Config{})
		must(t, err)
	}
	cfg := client.WorkConfig{Manifest: c.Manifest(uniqueName(), "pay:bank"), Concurrency: testSlots,
		Handler: func(ctx context.Context, _ *client.Task) (any, error) { return handler(ctx) }}
	cfg.Manifest.MaxTasks = 0
	run := func() error { return cl.WorkWith(ctx, cfg) }
	if g.usesSDK {
		app, err := durable.New(durable.Config{Client: cl, Connection: client.Connection{Logger: slog.New(slog.DiscardHandler)}})
		must(t, err)
		durable.Task(app, "pay:bank", func(ctx context.Context, _ any) (any, error) { return handler(ctx) })
		run = func() error { return app.Run(ctx, durable.RunConfig{Slots: testSlots}) }
	} else if g.inProcess {
		run = func() error { return n.WorkWith(ctx, cfg) }
	}
	c.Go(func(context.Context) {
		defer cl.Close()
		w.ended <- run()
	})
	return w
}

func eachGoWorker(t *testing.T, test func(*testing.T, *nodetest.Cluster, goWorker)) {
	for _, g := range goWorkers {
		t.Run(g.name, func(t *testing.T) {
			nodetest.Run(t, options(1), func(t *testing.T, c *nodetest.Cluster) { test(t, c, g) })
		})
	}
}

// A hangingHandler ignores its context while hangs is true.
type hangingHandler struct {
	hangs atomic.Bool
	calls atomic.Int32
	woken context.Context
	wake  context.CancelFunc
}

func newHangingHandler(t *testing.T) *hangingHandler {
	h := &hangingHandler{}
	h.woken, h.wake = context.WithCancel(t.Context())
	h.hangs.Store(true)
	return h
}

func (h *hangingHandler) run(context.Context) (any, error) {
	h.calls.Add(1)
	if h.hangs.Load() {
		<-h.woken.Done()
	}
	return "paid", nil
}

// cancelRunning submits a task, and cancels it once it runs.
func cancelRunning(c *nodetest.Cluster, spec api.TaskSpec) string {
	c.T().Helper()
	id := c.Submit(pay(spec))
	c.AwaitState(id, "running")
	_, err := c.Admin.CancelTree(c.T().Context(), id, "test")
	must(c.T(), err)
	return id
}

// expectAbandoned checks the agent's record and the health check.
func expectAbandoned(c *nodetest.Cluster, count int, text string) {
	t := c.T()
	t.Helper()
	c.Advance(5 * time.Second)
	page, err := c.Admin.Agents(t.Context(), api.AgentFilter{})
	must(t, err)
	if a := page.Agents[0]; a.Abandoned != count || !strings.Contains(a.StateReason, text) {
		t.Errorf("the agent has %d abandoned handlers and the reason %q, want %d and %q", a.Abandoned, a.StateReason, count, text)
	}
	doctor, err := c.Admin.Doctor(t.Context())
	must(t, err)
	detail := ""
	for _, check := range doctor.Checks {
		if check.Name == "handlers" {
			detail = check.Detail
		}
	}
	if (detail == "") != (count == 0) || !strings.Contains(detail, text) {
		t.Errorf("doctor says %q about %d abandoned handlers, want %q", detail, count, text)
	}
}

func TestHungHandlerLosesItsSlotAfterAnyStop(t *testing.T) {
	eachGoWorker(t, func(t *testing.T, c *nodetest.Cluster, g goWorker) {
		h := newHangingHandler(t)
		g.start(c, h.run)
		began := time.Now()
		for range testSlots {
			cancelRunning(c, api.TaskSpec{})
		}
		for range testSlots {
			c.AwaitState(c.Submit(pay(api.TaskSpec{Deadline: new(time.Now().Add(4 * time.Second))})), "timed_out")
		}
		h.hangs.Store(false)
		expectAttempts(t, c, c.Submit(pay(api.TaskSpec{})), "completed", 1)
		if took := time.Since(began); took > 15*time.Second {
			t.Errorf("the healthy task completed after %v, want at most 15s", took)
		}
		c.Advance(time.Minute) // longer than a report lasts
		expectAbandoned(c, 2*testSlots, "4 abandoned handlers")
		h.wake()
		expectAbandoned(c, 0, "")
	})
}

func TestHungHandlersAreBounded(t *testing.T) {
	eachGoWorker(t, func(t *testing.T, c *nodetest.Cluster, g goWorker) {
		h := newHangingHandler(t)
		w := g.start(c, h.run)
		const limit = testSlots + abandon.Spare
		for range limit {
			cancelRunning(c, api.TaskSpec{})
		}
		expectAbandoned(c, limit, "takes no tasks")
		id := c.Submit(pay(api.TaskSpec{}))
		c.Advance(abandon.HungAfter - 10*time.Second)
		if state := c.Task(id).State; state != "ready" || h.calls.Load() != limit || len(w.ended) > 0 {
			t.Fatalf("at the limit, a task is %s after %d calls, and %d workers have ended; want ready, %d and 0", state, h.calls.Load(), len(w.ended), limit)
		}
		c.Advance(15 * time.Second)
		if !g.inProcess {
			if len(w.ended) == 0 {
				t.Fatal("the worker still runs with hung handlers")
			}
			if err := <-w.ended; !errors.Is(err, client.ErrHungHandlers) {
				t.Errorf("the worker returned %v, want ErrHungHandlers", err)
			}
			h.wake()
			c.Advance(time.Second) // the late reports need the cluster
			return
		}
		if len(w.ended) > 0 {
			t.Fatalf("the embedded worker returned %v, which would end its host", <-w.ended)
		}
		expectAbandoned(c, limit, "takes no tasks")
		h.wake()
		expectAttempts(t, c, id, "completed", 1)
	})
}

func TestSlowHandlersDoNotStopAWorker(t *testing.T) {
	eachGoWorker(t, func(t *testing.T, c *nodetest.Cluster, g goWorker) {
		w := g.start(c, func(context.Context) (any, error) {
			select {
			case <-time.After(70 * time.Second):
			case <-t.Context().Done():
			}
			return nil, nil
		})
		for range 2 * (testSlots + abandon.Spare) {
			cancelRunning(c, api.TaskSpec{})
		}
		c.Advance(2 * time.Minute)
		if len(w.ended) > 0 {
			t.Fatalf("the worker returned %v", <-w.ended)
		}
		expectAbandoned(c, 0, "")
	})
}

func TestAbandonedEffectReportsItsResult(t *testing.T) {
	eachGoWorker(t, func(t *testing.T, c *nodetest.Cluster, g goWorker) {
		h := newHangingHandler(t)
		g.start(c, h.run)
		spec := unverified
		spec.AttemptTimeoutSeconds, spec.LeaseSeconds = 2, 3600
		id := c.Submit(pay(spec))
		c.AwaitState(id, "unknown")
		expectAbandoned(c, 1, "1 abandoned handler")
		h.wake()
		if task := c.AwaitState(id, "completed"); string(task.Result) != `"paid"` || h.calls.Load() != 1 {
			t.Errorf("the result is %s after %d calls, want that of the only call", task.Result, h.calls.Load())
		}
	})
}

func TestDefaultDrain(t *testing.T) {
	eachGoWorker(t, func(t *testing.T, c *nodetest.Cluster, g goWorker) {
		w := g.start(c, func(ctx context.Context) (any, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		})
		c.AwaitState(c.Submit(pay(api.TaskSpec{})), "running")
		began := time.Now()
		w.stop()
		must(t, <-w.ended)
		if took := time.Since(began); took < g.drain || took > g.drain+time.Second {
			t.Errorf("the worker stopped after %v, want %v", took, g.drain)
		}
	})
}

func TestInProcessWorkerStopsWithItsNode(t *testing.T) {
	for _, g := range goWorkers {
		if !g.inProcess {
			continue
		}
		t.Run(g.name, func(t *testing.T) {
			nodetest.Run(t, options(1), func(t *testing.T, c *nodetest.Cluster) {
				h := newHangingHandler(t)
				w := g.start(c, h.run)
				id := c.Submit(pay(api.TaskSpec{LeaseSeconds: 3600}))
				c.AwaitState(id, "running")
				began := time.Now()
				c.Nodes[0].Stop()
				c.ExpectCode("node_closed", <-w.ended)
				if took := time.Since(began); took > 7*time.Second {
					t.Errorf("the node closed after %v, want the drain and a second for the hung handler", took)
				}

				c.Nodes[0].Restart()
				g.start(c, h.run)
				c.AwaitState(id, "running")
				c.Advance(10 * time.Second) // the lease reaches the log
				c.Nodes[0].Kill()
				h.hangs.Store(false)
				began = time.Now()
				c.Nodes[0].Restart()
				g.start(c, h.run)
				expectAttempts(t, c, id, "completed", 2) // the orderly stop has used none
				if took := time.Since(began); took > 5*time.Second {
					t.Errorf("after a crash, the task completed in %v, want at most 5s", took)
				}
			})
		})
	}
}

func TestRestartKeepsTheLeasesOfARemoteWorker(t *testing.T) {
	nodetest.Run(t, options(1), func(t *testing.T, c *nodetest.Cluster) {
		ctx, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		must(t, c.Nodes[0].Work(ctx, c.Manifest("payer", "pay:bank"), succeed))
		c.Advance(5 * time.Second) // the end of its session has been handled
		id := c.Submit(pay(api.TaskSpec{}))
		c.Register("payer", "pay:bank") // another process takes the ID
		claim := api.Claim{AgentID: "payer", Epoch: c.Lease("payer").Epoch}
		_, err := c.Admin.Start(t.Context(), id, claim)
		must(t, err)
		c.Advance(10 * time.Second)
		c.Nodes[0].Kill()
		c.Nodes[0].Restart()
		c.Advance(5 * time.Second)
		if _, err := c.Admin.Renew(t.Context(), id, claim); err != nil || c.Task(id).State != "running" {
			t.Errorf("after the restart, the task is %s and its renewal returns %v; want running and no error", c.Task(id).State, err)
		}
	})
}

// No revocation reaches the worker, and its lease needs no renewal yet.
func TestPrefetchedTaskDoesNotStartAfterItsDeadline(t *testing.T) {
	nodetest.Run(t, options(1), func(t *testing.T, c *nodetest.Cluster) {
		h, host := newHangingHandler(t), c.NewHost()
		cfg := client.WorkConfig{Manifest: nodetest.Manifest("payer", 2, "pay:bank"), Concurrency: 1, Credit: 2,
			Handler: func(ctx context.Context, _ *client.Task) (any, error) { return h.run(ctx) }}
		c.StartWorker(host.Client(client.Config{}), cfg)
		first := c.Submit(pay(api.TaskSpec{}))
		c.AwaitState(first, "running")
		id := c.Submit(pay(api.TaskSpec{Deadline: new(time.Now().Add(3 * time.Second))}))
		c.AwaitState(id, "assigned")
		c.Advance(time.Second)
		c.Cut(host, c.Nodes[0].Host)
		c.AwaitState(id, "timed_out")
		h.wake()
		c.Advance(time.Second)
		c.Heal()
		c.AwaitState(first, "completed")
		c.Advance(5 * time.Second)
		if h.calls.Load() != 1 {
			t.Errorf("the handler was called %d times, want only for the task without a deadline", h.calls.Load())
		}
	})
}

func TestAbandonedReportIsCheckedAndExpires(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		c.StartWorker(c.Admin, client.WorkConfig{Manifest: c.Manifest("payer", "pay:bank"), Handler: succeed})
		c.AwaitState(c.Submit(pay(api.TaskSpec{})), "completed")
		report := api.AbandonedHandlers{AgentID: "payer", Count: 3, Limit: 40}
		c.ExpectCode("bad_heartbeat", c.Admin.ReportAbandoned(t.Context(), api.AbandonedHandlers{AgentID: "payer", Count: -1, Limit: 40}))
		stranger, _ := c.Nodes[0].ClientAs(api.NewToken{Name: "stranger", Roles: []string{"agent"}, Agents: []string{"other"}})
		if err := stranger.ReportAbandoned(t.Context(), report); err == nil {
			t.Error("a token for another agent could report")
		}
		expectAbandoned(c, 0, "")
		must(t, c.ClientOf(c.Follower(0)).ReportAbandoned(t.Context(), report))
		expectAbandoned(c, 3, "3 abandoned handlers")
		c.Advance(3 * api.AbandonedReportInterval)
		expectAbandoned(c, 0, "")
	})
}
