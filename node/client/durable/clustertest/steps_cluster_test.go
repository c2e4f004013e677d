//go:build integration

package clustertest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
)

var (
	oneNode = nodetest.Options{Nodes: 1}
	job     = api.TaskSpec{Action: "job", Target: "x"}
)

func worker(agent string, h client.Handler) client.WorkConfig {
	return client.WorkConfig{Manifest: nodetest.Manifest(agent, 1, "job:*"), Handler: h, Drain: time.Second}
}

// counter counts the calls of step functions.
type counter struct{ atomic.Int32 }

func (c *counter) echo(_ context.Context, v int) (int, error) {
	c.Add(1)
	return v, nil
}

func expect(t *testing.T, task api.Task, result string, attempts int) {
	t.Helper()
	if string(task.Result) != result || task.Attempts != attempts {
		t.Fatalf("got %s after %d attempts (%s), want %s after %d", task.Result, task.Attempts, task.LastError, result, attempts)
	}
}

// The handler ignores the error of its sleep, and the worker has one slot.
func TestSuspensionUnderEveryTransport(t *testing.T) {
	transports := map[string]func(*nodetest.Cluster, client.WorkConfig){
		"HTTP/2": func(c *nodetest.Cluster, cfg client.WorkConfig) { c.StartWorker(c.Admin, cfg) },
		"framed": func(c *nodetest.Cluster, cfg client.WorkConfig) {
			c.StartWorker(c.Client(client.Config{Lines: true}), cfg)
		},
		"embedded": func(c *nodetest.Cluster, cfg client.WorkConfig) {
			c.Go(func(ctx context.Context) { _ = c.Nodes[0].WorkWith(ctx, cfg) }) // ends with the test
		},
	}
	for name, start := range transports {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, oneNode, func(t *testing.T, c *nodetest.Cluster) {
				var calls counter
				write := func(_ context.Context, text string, w io.Writer) error { return nodetest.Err(io.WriteString(w, text)) }
				start(c, worker("a", func(ctx context.Context, _ *client.Task) (any, error) {
					n, _ := durable.Step(ctx, "a", calls.echo, 7)
					text, _ := durable.Stream(ctx, "text", write, "hi")
					file, _ := durable.File(ctx, "f.txt", write, "abc")
					if err := durable.Sleep(ctx, "nap", time.Minute); err != nil {
						if !errors.Is(err, client.ErrSuspended) {
							t.Errorf("the sleep returned %v", err)
						}
						return "too early", nil
					}
					return fmt.Sprintf("%d %s %d", n, text, file.Size), nil
				}))
				began, ids := time.Now(), []string{c.Submit(job), c.Submit(job), c.Submit(job)}
				c.Advance(59 * time.Second)
				for _, id := range ids {
					expect(t, c.AwaitState(id, "completed"), `"7 hi 3"`, 1)
				}
				if took := time.Since(began); calls.Load() != 3 || took < time.Minute || took > 70*time.Second {
					t.Fatalf("%d calls in %v, want 3 in a minute", calls.Load(), took)
				}
			})
		})
	}
}

func TestManyStepsAreCoalescedAndReplayed(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Latency: 10 * time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		var calls counter
		items := make([]int, 1500) // more than a page
		for i := range items {
			items[i] = i
		}
		c.StartWorker(c.Admin, worker("a", func(ctx context.Context, task *client.Task) (any, error) {
			began := time.Now()
			results, err := durable.Map(ctx, "m", durable.Func(calls.echo), items, durable.Concurrency(500))
			if took := time.Since(began); took > time.Second { // 50 round trips
				t.Errorf("the map took %v", took)
			}
			if err != nil || task.Attempt == 1 {
				return nil, errors.Join(err, errors.New("again"))
			}
			return results[1499].Value, nil
		}))
		expect(t, c.AwaitState(c.Submit(job), "completed"), "1499", 2)
		if calls.Load() != 1500 {
			t.Fatalf("%d calls for 1500 items", calls.Load())
		}
	})
}

func TestOutageRepeatsNoFunction(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		var calls counter
		running, down := make(chan struct{}), make(chan struct{})
		c.StartWorker(c.Admin, worker("a", func(ctx context.Context, _ *client.Task) (any, error) {
			if _, err := durable.Step(ctx, "first", calls.echo, 0); err != nil {
				return nil, err
			}
			return durable.Do(ctx, "second", func(ctx context.Context) (int, error) {
				close(running)
				<-down
				return calls.echo(ctx, 2)
			})
		}))
		id := c.Submit(job)
		<-running
		for _, n := range c.Nodes {
			n.Kill()
		}
		close(down)
		c.Advance(10 * time.Second)
		c.RestartAll()
		expect(t, c.AwaitState(id, "completed"), "2", 1)
	})
}

// During an orderly stop, only the function that could not have seen it has a trustworthy result.
func TestStopSavesFinishedFunctions(t *testing.T) {
	nodetest.Run(t, oneNode, func(t *testing.T, c *nodetest.Cluster) {
		var started sync.WaitGroup
		started.Add(3)
		stop := c.StartWorker(c.Admin, worker("a", func(ctx context.Context, _ *client.Task) (any, error) {
			return durable.Map(ctx, "m", durable.Func(func(inner context.Context, how string) (string, error) {
				if started.Done(); how == "unaware" {
					<-ctx.Done()
					return "whole", nil
				}
				if <-inner.Done(); how == "early" {
					return "partial", nil
				}
				return "", client.Permanent(inner.Err())
			}), []string{"unaware", "early", "failing"})
		}))
		id := c.Submit(job)
		started.Wait()
		if err := stop(); err != nil {
			t.Fatal(err)
		}
		steps, err := c.Admin.AllSteps(t.Context(), id)
		if err != nil || len(steps) != 1 || string(steps[0].Value) != `"whole"` {
			t.Fatalf("got %+v and %v", steps, err)
		}
		c.AwaitState(id, "ready")
	})
}

func TestFatalErrorsCannotBeIgnored(t *testing.T) {
	var calls counter
	for word, mistake := range map[string]func(context.Context){
		"step_differs": func(ctx context.Context) { _ = durable.Sleep(ctx, "a", 0) },
		"invalid_value": func(ctx context.Context) {
			_, _ = durable.Do(ctx, "a", func(context.Context) (string, error) { return "", nil })
		},
		"invalid step name": func(ctx context.Context) { _, _ = durable.Step(ctx, "a\n", calls.echo, 0) },
		"the limit is 256":  func(ctx context.Context) { _, _ = durable.Step(ctx, strings.Repeat("a", 257), calls.echo, 0) },
		"too_many_steps": func(ctx context.Context) {
			_, _ = durable.Map(ctx, "m", durable.Func(calls.echo), make([]int, api.MaxSteps+1))
		},
		"invalid_step": func(ctx context.Context) { _ = durable.Sleep(ctx, "s", 2*api.MaxStepWait) },
		"invalid argument": func(ctx context.Context) {
			_ = durable.SleepUntil(ctx, "s", time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC))
		},
		"outside the step": func(ctx context.Context) {
			_, _ = durable.Do(ctx, "outer", func(ctx context.Context) (int, error) { return durable.Signal[int](ctx, "go") })
		},
	} {
		t.Run(word, func(t *testing.T) {
			nodetest.Run(t, oneNode, func(t *testing.T, c *nodetest.Cluster) {
				calls.Store(0)
				c.StartWorker(c.Admin, worker("a", func(ctx context.Context, task *client.Task) (any, error) {
					if task.Attempt == 1 {
						return nil, errors.Join(nodetest.Err(durable.Step(ctx, "a", calls.echo, 1)), errors.New("again"))
					}
					mistake(ctx)
					return "ignored", nil
				}))
				id := c.Submit(job)
				if word == "step_differs" || word == "invalid_value" {
					awaitMismatch(c, id, word)
					return
				}
				task := c.AwaitState(id, "failed")
				if task.Attempts != 2 || task.StepCount != 1 || calls.Load() != 1 || !strings.Contains(task.LastError, word) {
					t.Fatalf("%d attempts, %d steps, %d calls: %s", task.Attempts, task.StepCount, calls.Load(), task.LastError)
				}
			})
		})
	}
}

func TestFailuresThatAHandlerCanSurvive(t *testing.T) {
	nodetest.Run(t, oneNode, func(t *testing.T, c *nodetest.Cluster) {
		var calls counter
		flood := func(_ context.Context, size int, w io.Writer) error {
			calls.Add(1)
			_, _ = w.Write(make([]byte, size)) // ignoring the error must not truncate the value
			return nil
		}
		c.StartWorker(c.Admin, worker("a", func(ctx context.Context, _ *client.Task) (any, error) {
			limited, cancel := context.WithTimeout(ctx, 5*time.Second)
			defer cancel()
			var messages []string
			for _, err := range []error{
				nodetest.Err(durable.Do(limited, "slow", func(ctx context.Context) (int, error) {
					<-ctx.Done()
					return int(calls.Add(1)), ctx.Err()
				})),
				nodetest.Err(durable.Stream(ctx, "text", flood, api.MaxStepValueBytes+1)),
				nodetest.Err(durable.File(ctx, "file", flood, api.MaxFileBytes+1)),
				nodetest.Err(durable.Signal[int](ctx, "number")),
			} {
				e, ok := errors.AsType[*durable.StepError](err)
				if !ok {
					return nil, err
				}
				messages = append(messages, e.Error())
			}
			return messages, nil
		}))
		id := c.Submit(job)
		c.Advance(20 * time.Second)
		if _, err := c.Admin.Signal(t.Context(), id, api.SignalRequest{Name: "number", Value: []byte(`"seven"`)}); err != nil {
			t.Fatal(err)
		}
		got := string(c.AwaitState(id, "completed").Result)
		for _, want := range []string{"deadline exceeded", "value is too large", "file is too large", "invalid_value"} {
			if !strings.Contains(got, want) || calls.Load() != 3 {
				t.Errorf("got %s after %d calls, want %q after 3", got, calls.Load(), want)
			}
		}
	})
}

func TestDeadlineOfAWaitIsKept(t *testing.T) {
	nodetest.Run(t, oneNode, func(t *testing.T, c *nodetest.Cluster) {
		c.StartWorker(c.Admin, worker("a", func(ctx context.Context, _ *client.Task) (any, error) {
			limited, cancel := context.WithTimeout(ctx, 10*time.Second)
			defer cancel()
			return errors.Is(nodetest.Err(durable.Signal[int](limited, "never")), context.DeadlineExceeded), nil
		}))
		expect(t, c.AwaitState(c.Submit(job), "completed"), "true", 1)
	})
}

func TestPanicInAMapEndsOnlyTheAttempt(t *testing.T) {
	nodetest.Run(t, oneNode, func(t *testing.T, c *nodetest.Cluster) {
		var runs counter
		c.StartWorker(c.Admin, worker("a", func(ctx context.Context, _ *client.Task) (any, error) {
			divisor := int(runs.Add(1)) - 1
			results, err := durable.Map(ctx, "m", durable.Func(func(_ context.Context, n int) (int, error) { return n / divisor, nil }), []int{4})
			if err != nil {
				return nil, err
			}
			return results[0].Value, nil
		}))
		expect(t, c.AwaitState(c.Submit(job), "completed"), "4", 2)
	})
}

// A step that is running keeps the lease, and a retry of its function finds its inner steps.
func TestRunningStepPreventsSuspension(t *testing.T) {
	nodetest.Run(t, oneNode, func(t *testing.T, c *nodetest.Cluster) {
		var runs, tries, calls counter
		c.StartWorker(c.Admin, worker("a", func(ctx context.Context, _ *client.Task) (any, error) {
			runs.Add(1)
			slept := make(chan error)
			go func() { slept <- durable.Sleep(ctx, "nap", 20*time.Second) }()
			n, err := durable.Do(ctx, "outer", func(ctx context.Context) (int, error) {
				n, err := durable.Step(ctx, "inner", calls.echo, 5)
				if c.Advance(15 * time.Second); tries.Add(1) == 1 {
					return 0, errors.New("again")
				}
				return n, err
			})
			return n, errors.Join(err, <-slept)
		}))
		expect(t, c.AwaitState(c.Submit(job), "completed"), "5", 1)
		if runs.Load() != 1 || calls.Load() != 1 {
			t.Fatalf("%d runs and %d inner calls, want one each", runs.Load(), calls.Load())
		}
	})
}
