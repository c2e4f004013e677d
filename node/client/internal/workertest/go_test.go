//go:build e2e

package workertest_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func options(nodes int) nodetest.Options {
	return nodetest.Options{Nodes: nodes, Shards: 1, Config: func(cfg *node.Config) { cfg.AutoApprove = []string{"*:*"} }}
}

func pay(spec api.TaskSpec) api.TaskSpec {
	spec.Action, spec.Target, spec.IdempotencyKey = "pay", "bank", uniqueName()
	return spec
}

type workFunc func(context.Context, client.WorkConfig) error

// work runs an agent that can pay until the test ends.
func work(c *nodetest.Cluster, run workFunc, cfg client.WorkConfig) {
	cfg.Manifest, cfg.Drain = c.Manifest(uniqueName(), "pay:bank"), cmp.Or(cfg.Drain, time.Second)
	c.Go(func(ctx context.Context) { _ = run(ctx, cfg) })
}

func succeed(context.Context, *client.Task) (any, error) { return "paid", nil }

func expectAttempts(t *testing.T, c *nodetest.Cluster, id, state string, attempts int) {
	t.Helper()
	if task := c.AwaitState(id, state); task.Attempts != attempts {
		t.Errorf("%s after %d attempts, want %d", state, task.Attempts, attempts)
	}
}

func TestGoHandlerStopsBeforeItsLeaseExpires(t *testing.T) {
	for _, batch := range []bool{false, true} {
		nodetest.Run(t, options(1), func(t *testing.T, c *nodetest.Cluster) {
			var running atomic.Bool
			hold := func(ctx context.Context) {
				running.Store(true)
				<-ctx.Done()
				running.Store(false)
			}
			cfg := client.WorkConfig{Handler: func(ctx context.Context, _ *client.Task) (any, error) { hold(ctx); return nil, nil }}
			if batch {
				cfg = client.WorkConfig{Batch: func(ctx context.Context, _ []client.Task) []api.Settlement { hold(ctx); return nil }}
			}
			host := c.NewHost()
			work(c, host.Client(client.Config{}).WorkWith, cfg)
			id := c.Submit(pay(api.TaskSpec{LeaseSeconds: 6}))
			c.Advance(15 * time.Second)
			if !running.Load() {
				t.Fatal("a handler with a renewed lease was stopped")
			}
			host.Unplug()
			if c.Advance(5500 * time.Millisecond); running.Load() {
				t.Error("the handler still runs at the end of its lease")
			}
			work(c, c.Nodes[0].WorkWith, client.WorkConfig{Handler: succeed})
			expectAttempts(t, c, id, "completed", 2)
		})
	}
}

// The short handler ends while its session is still at the silent node.
func TestGoHandlerOutlivesASilentLeader(t *testing.T) {
	for _, duration := range []time.Duration{3 * time.Second, 20 * time.Second} {
		nodetest.Run(t, options(3), func(t *testing.T, c *nodetest.Cluster) {
			leader := c.Leader(1)
			var calls atomic.Int32
			work(c, c.Client(client.Config{URLs: []string{leader.URL}}).WorkWith, client.WorkConfig{Handler: func(ctx context.Context, _ *client.Task) (any, error) {
				calls.Add(1)
				time.Sleep(duration) // virtual time
				return nil, ctx.Err()
			}})
			id := c.Submit(pay(api.TaskSpec{LeaseSeconds: 7}))
			c.AwaitState(id, "running")
			c.Advance(2 * time.Second)
			leader.Host.Unplug()
			if expectAttempts(t, c, id, "completed", 1); calls.Load() != 1 {
				t.Errorf("the handler was called %d times", calls.Load())
			}
		})
	}
}

func TestGoOrderlyStopUsesNoAttempt(t *testing.T) {
	nodetest.Run(t, options(1), func(t *testing.T, c *nodetest.Cluster) {
		id := c.Submit(pay(api.TaskSpec{}))
		returnEarly := func(ctx context.Context, _ *client.Task) (any, error) { <-ctx.Done(); return "gave up", nil }
		for range 5 {
			ctx, stop := context.WithTimeout(t.Context(), time.Second)
			must(t, c.Client(client.Config{}).WorkWith(ctx, client.WorkConfig{Manifest: c.Manifest("payer", "pay:bank"), Drain: time.Second, Handler: returnEarly}))
			stop()
		}
		work(c, c.Nodes[0].WorkWith, client.WorkConfig{Handler: returnEarly, Drain: time.Hour})
		c.AwaitState(id, "running")
		c.Nodes[0].Stop()
		c.Nodes[0].Restart()
		work(c, c.Nodes[0].WorkWith, client.WorkConfig{Handler: succeed})
		if task := c.AwaitState(id, "completed"); task.Attempts != 1 || string(task.Result) != `"paid"` {
			t.Errorf("result %s after %d attempts", task.Result, task.Attempts)
		}
	})
}

func TestGoHungHandlerLosesItsSlot(t *testing.T) {
	nodetest.Run(t, options(1), func(t *testing.T, c *nodetest.Cluster) {
		hung, wake := context.WithCancel(t.Context())
		var checks atomic.Int32
		work(c, c.Client(client.Config{}).WorkWith, client.WorkConfig{Handler: func(ctx context.Context, task *client.Task) (any, error) {
			if task.AttemptTimeoutSeconds > 0 && task.Attempt == 1 {
				<-hung.Done()
			}
			return nil, ctx.Err()
		}})
		c.Go(func(ctx context.Context) {
			_ = c.Nodes[0].Work(ctx, c.Manifest("verifier", "check:bank"), func(context.Context, *client.Task) (any, error) { checks.Add(1); return false, nil })
		})
		spec := pay(verified)
		spec.AttemptTimeoutSeconds, spec.LeaseSeconds = 2, 3600
		id := c.Submit(spec)
		c.AwaitState(id, "unknown")
		c.AwaitState(c.Submit(pay(api.TaskSpec{})), "completed")
		if c.Advance(10 * time.Second); c.Task(id).State != "unknown" {
			t.Errorf("the task is %s after %d checks, although its handler still runs", c.Task(id).State, checks.Load())
		}
		wake() // its report ends the wait for the lease
		expectAttempts(t, c, id, "completed", 2)
	})
}

func TestGoReleaseDefersATask(t *testing.T) {
	nodetest.Run(t, options(1), func(t *testing.T, c *nodetest.Cluster) {
		var calls atomic.Int64
		work(c, c.Client(client.Config{}).WorkWith, client.WorkConfig{Handler: func(context.Context, *client.Task) (any, error) {
			if n := calls.Add(1); n <= 6 {
				return nil, client.Release(nil, time.Duration(n-1)*time.Second)
			}
			return nil, nil
		}})
		began := time.Now()
		if expectAttempts(t, c, c.Submit(pay(api.TaskSpec{Guarantee: "best_effort"})), "completed", 1); time.Since(began) < 15*time.Second {
			t.Errorf("completed after %v despite delays of 15s", time.Since(began))
		}
	})
}

func TestActionReportsDoubt(t *testing.T) {
	nodetest.Run(t, options(1), func(t *testing.T, c *nodetest.Cluster) {
		declined := errors.New("declined")
		for _, x := range []struct {
			spec  api.TaskSpec
			err   error // nil: panic
			doubt bool
		}{
			{verified, declined, true}, {verified, client.NotDone(declined), false}, {unverified, declined, true},
			{unverified, fmt.Errorf("bank: %w", context.DeadlineExceeded), true}, {unverified, nil, true},
		} {
			var id string
			func() {
				defer func() {
					if panicked := recover() != nil; panicked != (x.err == nil) {
						t.Errorf("%v: panicked: %v", x.err, panicked)
					}
				}()
				_, err := c.Admin.Action(t.Context(), api.ActionRequest{AgentID: "payer", TaskSpec: pay(x.spec)}, func(_ context.Context, v api.ActionVerdict) (any, error) {
					if id = v.TaskID; x.err == nil {
						panic("bug")
					}
					return nil, x.err
				})
				if !errors.Is(err, x.err) || errors.Is(err, client.ErrInDoubt) != x.doubt {
					t.Errorf("%v: Action returned %v", x.err, err)
				}
			}()
			if state := c.Task(id).State; (state == "unknown") != x.doubt {
				t.Errorf("%v: the task is %s", x.err, state)
			}
		}
	})
}
