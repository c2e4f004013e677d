//go:build e2e

package workertest_test

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/internal/abandon"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// expectState checks the state of the only agent in the list, in its filter and in the cluster's counts.
func expectState(c *nodetest.Cluster, when, want string) {
	t := c.T()
	t.Helper()
	all, err := c.Admin.Agents(t.Context(), api.AgentFilter{})
	must(t, err)
	if a := all.Agents[0]; a.State != want {
		t.Fatalf("%s: the agent is %s (%s), want %s", when, a.State, a.StateReason, want)
	}
	filtered, err := c.Admin.Agents(t.Context(), api.AgentFilter{State: want})
	must(t, err)
	cluster, err := c.Admin.Cluster(t.Context())
	must(t, err)
	if filtered.Count != 1 || cluster.Agents[want] != 1 {
		t.Fatalf("%s: %d agents are listed as %s, and the counts are %v; want 1", when, filtered.Count, want, cluster.Agents)
	}
}

func TestStoppingWorkerIsDraining(t *testing.T) {
	eachGoWorker(t, func(t *testing.T, c *nodetest.Cluster, g goWorker) {
		h := newHangingHandler(t)
		w := g.start(c, h.run)
		id := c.Submit(pay(api.TaskSpec{}))
		c.AwaitState(id, "running")
		expectState(c, "at work", api.AgentHealthy)
		w.stop()
		c.Advance(time.Second)
		expectState(c, "after the stop", api.AgentDraining)
		c.Advance(g.drain - 2*time.Second)
		expectState(c, "at the end of the drain", api.AgentDraining)
		h.wake()
		must(t, <-w.ended)
	})
}

func TestRestartedWorkerIsHealthyAtOnce(t *testing.T) {
	nodetest.Run(t, options(3), func(t *testing.T, c *nodetest.Cluster) {
		for _, n := range c.Nodes {
			stop := c.StartWorker(c.ClientOf(n), client.WorkConfig{Manifest: c.Manifest("fixed", "pay:bank"),
				Handler: func(context.Context, *client.Task) (any, error) { return nil, nil }})
			c.Advance(500 * time.Millisecond)
			expectState(c, "after a start", api.AgentHealthy)
			must(t, stop())
		}
	})
}

func TestWorkerAtTheBoundIsDraining(t *testing.T) {
	eachGoWorker(t, func(t *testing.T, c *nodetest.Cluster, g goWorker) {
		h := newHangingHandler(t)
		g.start(c, h.run)
		for range testSlots + abandon.Spare - 1 {
			cancelRunning(c, api.TaskSpec{})
		}
		c.Advance(5 * time.Second)
		expectState(c, "below the bound", api.AgentHealthy)
		cancelRunning(c, api.TaskSpec{})
		c.Advance(5 * time.Second)
		expectState(c, "at the bound", api.AgentDraining)
		id := c.Submit(pay(api.TaskSpec{}))
		c.Advance(time.Second) // a stream returns the task that its last credit has fetched
		why, err := c.Admin.Why(t.Context(), id)
		must(t, err)
		if want := "(1 could, draining)"; !strings.Contains(why.Summary, want) {
			t.Errorf("a waiting task's explanation is %q, want %q", why.Summary, want)
		}
		h.wake()
		c.Advance(5 * time.Second)
		expectState(c, "after the handlers returned", api.AgentHealthy)
	})
}

// The kernel of a frozen process keeps its HTTP/1.1 session open. Only a client that has promised keepalives must send any.
func TestSilentSession(t *testing.T) {
	for promise, want := range map[string]string{"": api.AgentHealthy, "true": api.AgentUnresponsive} {
		t.Run(want, func(t *testing.T) {
			nodetest.Run(t, options(3), func(t *testing.T, c *nodetest.Cluster) {
				c.Nodes[0].MustRegister("a", "pay:bank")
				req, err := http.NewRequestWithContext(t.Context(), "POST", c.Nodes[1].URL+"/v1/agents/a/session", strings.NewReader("{}"))
				must(t, err)
				req.Header.Set("Content-Type", "application/json")
				req.Header.Set(api.KeepalivesHeader, promise)
				resp, err := c.HTTP("").Do(req)
				must(t, err)
				defer resp.Body.Close()
				id := c.Submit(pay(api.TaskSpec{LeaseSeconds: 600}))
				c.Nodes[2].MustLease("a")
				c.Advance(24 * time.Second)
				expectState(c, "after 24 s", api.AgentHealthy)
				c.Advance(5 * time.Second)
				expectState(c, "after 29 s", want)
				c.Advance(3 * time.Minute)
				expectState(c, "after minutes", want)
				if got := c.Task(id).LastError; got != "" {
					t.Errorf("silence has ended a lease with %s", got)
				}
				resp.Body.Close()
				c.Advance(2 * time.Second)
				expectState(c, "after the close", api.AgentOffline)
			})
		})
	}
}

// balance forwards TCP connections from a host to the first node until the host crashes, and returns the URL.
func balance(c *nodetest.Cluster, h *nodetest.Host) string {
	for range 100 { // every simulated host counts its ports from the same start, unlike real ones
		l, err := h.Listen("tcp", ":0")
		must(c.T(), err)
		l.Close()
	}
	l, err := h.Listen("tcp", ":7700")
	must(c.T(), err)
	forward := func(to, from net.Conn) {
		_, _ = io.Copy(to, from) // any end closes the other side
		to.Close()
	}
	go func() { // like its connections, it ends with the network
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			if out, err := h.Dial(c.T().Context(), "tcp", strings.TrimPrefix(c.Nodes[0].URL, "http://")); err == nil {
				go forward(in, out)
				go forward(out, in)
			}
		}
	}()
	return "http://" + l.Addr().String()
}

// eachTransport runs a test with a function that starts a worker on a host.
func eachTransport(t *testing.T, test func(t *testing.T, c *nodetest.Cluster, start func(url string, h *hangingHandler) *nodetest.Host)) {
	for _, name := range []string{"HTTP2", "framed", "durable"} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, options(1), func(t *testing.T, c *nodetest.Cluster) {
				test(t, c, func(url string, h *hangingHandler) *nodetest.Host {
					host := c.NewHost()
					cl := host.Client(client.Config{URLs: []string{url}, OnlyURLs: true, Lines: name == "framed"})
					if name != "durable" {
						c.StartWorker(cl, client.WorkConfig{Manifest: c.Manifest("a", "pay:bank"),
							Handler: func(ctx context.Context, _ *client.Task) (any, error) { return h.run(ctx) }})
						return host
					}
					app, err := durable.New(durable.Config{Client: cl, Connection: client.Connection{Logger: slog.New(slog.DiscardHandler)}})
					must(t, err)
					durable.Task(app, "pay:bank", func(ctx context.Context, _ any) (any, error) { return h.run(ctx) })
					c.Go(func(ctx context.Context) { _ = app.Run(ctx, durable.RunConfig{}) }) // its host may have crashed
					return host
				})
			})
		})
	}
}

func TestLoadBalancerRestartIsNoCrash(t *testing.T) {
	eachTransport(t, func(t *testing.T, c *nodetest.Cluster, start func(string, *hangingHandler) *nodetest.Host) {
		h, balancer := newHangingHandler(t), c.NewHost()
		start(balance(c, balancer), h)
		id := c.Submit(pay(api.TaskSpec{Guarantee: "best_effort"}))
		c.AwaitState(id, "running")
		for _, downtime := range []time.Duration{3 * time.Second, 8 * time.Second, 3 * time.Second} {
			balancer.Crash()
			c.Advance(downtime)
			balancer.Boot()
			balance(c, balancer)
			c.Advance(4 * time.Second)
			expectState(c, "after a downtime of "+downtime.String(), api.AgentHealthy)
			if got := c.Task(id).LastError; got != "" {
				t.Fatalf("a downtime of %v has ended the attempt with %s", downtime, got)
			}
		}
		c.Advance(time.Minute)
		h.wake()
		expectAttempts(t, c, id, "completed", 1)
	})
}

func TestKilledWorkerLosesItsTask(t *testing.T) {
	for name, grace := range map[string]time.Duration{"direct": time.Second, "proxied": 61 * time.Second} {
		t.Run(name, func(t *testing.T) {
			eachTransport(t, func(t *testing.T, c *nodetest.Cluster, start func(string, *hangingHandler) *nodetest.Host) {
				url := c.Nodes[0].URL
				want := "agent_lost"
				if name == "proxied" { // the task waits for its lease to expire
					want = "lease_expired"
					url = balance(c, c.NewHost())
				}
				h := newHangingHandler(t)
				host := start(url, h)
				id := c.Submit(pay(api.TaskSpec{}))
				c.AwaitState(id, "running")
				host.Crash()
				c.Advance(grace + 100*time.Millisecond)
				if got := c.Task(id).LastError; got != want {
					t.Errorf("%v after the kill, the task's error is %q, want %s", grace, got, want)
				}
				host.Boot() // the worker's goroutines need the cluster to end
				h.wake()
				c.AwaitState(id, "completed")
			})
		})
	}
}
