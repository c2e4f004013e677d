//go:build integration

package clustertest_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// failing returns a function that fails n times, and then returns the number of its calls.
func (c *counter) failing(n int32) func(context.Context) (any, error) {
	return func(context.Context) (any, error) {
		if c.Add(1) <= n {
			return nil, errDown
		}
		return c.Load(), nil
	}
}

func TestUncaughtErrorUsesTheTasksAttempts(t *testing.T) {
	type function = func(context.Context) (any, error)
	for name, test := range map[string]struct {
		call func(context.Context, function) error
		want string // state, attempts and calls
	}{
		"wrapped": {func(ctx context.Context, fn function) error {
			if _, err := durable.Do(ctx, "ship", fn); err != nil {
				return fmt.Errorf("order: %w", err)
			}
			return nil
		}, "completed 3 8"},
		"nested": {func(ctx context.Context, fn function) error {
			return nodetest.Err(durable.Do(ctx, "outer", func(ctx context.Context) (any, error) { return durable.Do(ctx, "ship", fn) }))
		}, "completed 3 8"},
		"file": {func(ctx context.Context, fn function) error {
			return nodetest.Err(durable.File(ctx, "label", func(ctx context.Context, _ int, _ io.Writer) error { return nodetest.Err(fn(ctx)) }, 0))
		}, "completed 3 8"},
		"map": {func(ctx context.Context, fn function) error {
			results, err := durable.Map(ctx, "ship", durable.Func(func(ctx context.Context, _ int) (any, error) { return fn(ctx) }), []int{1, 2})
			if err != nil {
				return err
			}
			return results[0].Err
		}, "completed 2 9"},
		"goroutines": {func(ctx context.Context, fn function) error {
			errs := make(chan error)
			for _, name := range []string{"a", "b"} {
				go func() { errs <- nodetest.Err(durable.Do(ctx, name, fn)) }()
			}
			return cmp.Or(<-errs, <-errs)
		}, "completed 2 9"},
		"failed refund": {func(ctx context.Context, fn function) error {
			_, err := durable.Do(ctx, "ship", fn)
			_, _ = durable.Do(ctx, "refund", fn)
			return err
		}, "failed 1 6"},
		"failed fallback": {func(ctx context.Context, fn function) error {
			_, _ = durable.Do(ctx, "card", fn)
			return nodetest.Err(durable.Do(ctx, "wire", fn))
		}, "completed 2 8"},
		"own retries": {func(ctx context.Context, fn function) error {
			return nodetest.Err(durable.Do(ctx, "ship", fn, durable.Retries(1)))
		}, "failed 1 2"},
		"permanent": {func(ctx context.Context, fn function) error {
			return client.Permanent(nodetest.Err(durable.Do(ctx, "ship", fn)))
		}, "failed 1 3"},
		"caught": {func(ctx context.Context, fn function) error {
			_, _ = durable.Do(ctx, "ship", fn)
			return errors.New("another error")
		}, "failed 4 3"},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
				var calls counter
				c.StartWorker(c.Admin, worker("a", func(ctx context.Context, _ *client.Task) (any, error) {
					return nil, test.call(ctx, calls.failing(7))
				}))
				task, err := c.Admin.Task(t.Context(), c.Submit(job), 20*time.Second)
				if got := fmt.Sprintf("%s %d %d", task.State, task.Attempts, calls.Load()); got != test.want {
					t.Fatalf("got %s (%v, %s), want %s", got, err, task.LastError, test.want)
				}
			})
		})
	}
}

func TestRunningStepFinishesBeforeTheAttemptFails(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		var calls counter
		var done events
		p := newProgram(c)
		p.job(func(ctx context.Context) (any, error) {
			packed := make(chan error, 1)
			go func() {
				packed <- nodetest.Err(durable.Do(ctx, "pack", func(ctx context.Context) (string, error) {
					c.Advance(3 * time.Second)
					return done.record(ctx, fmt.Sprint("packed ", ctx.Err()))
				}))
			}()
			n, err := durable.Do(ctx, "ship", calls.failing(3))
			if err != nil {
				return nil, err
			}
			return n, <-packed
		})
		p.start("")
		expect(t, c.AwaitState(c.Submit(job), "completed"), "4", 2)
		done.expect(t, "packed <nil>")
	})
}

func TestLongBackoffSuspendsTheTask(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		var calls counter
		p := newProgram(c)
		flow := p.job(func(ctx context.Context) (any, error) {
			return durable.Do(ctx, "ship", calls.failing(4), durable.RetryDelay(3*time.Second))
		})
		p.start("")
		began, id := time.Now(), c.Submit(job)
		awaitSuspension(c, id)
		steps, err := flow.Handle(id).Steps(t.Context())
		if len(steps) != 1 || steps[0].Name != "ship/!try1" || steps[0].Error != errDown.Error() {
			t.Fatalf("got %+v and %v, want the backoff with its error", steps, err)
		}
		expect(t, c.AwaitState(id, "completed"), "5", 2)
		if took := time.Since(began); took < 12*time.Second || took > 16*time.Second {
			t.Fatalf("took %v, want backoffs of 3, 6 and 3 s, and one of the task", took)
		}
	})
}

// The first try hangs in an inner step that ignores its context, and goes on while the task still runs.
func TestTimeoutAbandonsATry(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		var calls counter
		resume, late := make(chan struct{}), make(chan error)
		inner := func(ctx context.Context) (int32, error) {
			n := calls.Add(1)
			if n == 1 {
				<-resume
				late <- nodetest.Err(durable.Step(context.WithoutCancel(ctx), "late", calls.echo, 0))
			}
			return n, nil
		}
		p := newProgram(c)
		p.job(func(ctx context.Context) (any, error) {
			n, err := durable.Do(ctx, "outer", func(ctx context.Context) (int32, error) { return durable.Do(ctx, "inner", inner) }, durable.Timeout(time.Second))
			close(resume)
			_, slow := durable.Do(ctx, "slow", func(ctx context.Context) (string, error) {
				<-ctx.Done()
				return "partial", nil
			}, durable.Timeout(time.Second))
			if e, ok := errors.AsType[*durable.StepError](slow); ok {
				return []any{n, <-late != nil, e.Code}, err
			}
			return nil, slow
		})
		p.start("")
		expect(t, c.AwaitState(c.Submit(job), "completed"), `[2,true,"timed_out"]`, 1)
	})
}

func TestRetryAfterARefundNeedsAChoice(t *testing.T) {
	for choice, want := range map[string]string{"step": "charge, refund, charge", "force": "charge, refund", "fork": "charge, refund"} {
		t.Run(choice, func(t *testing.T) {
			nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
				var calls counter
				var books events
				p := newProgram(c)
				flow := p.job(func(ctx context.Context) (any, error) {
					_, _ = durable.Step(ctx, "charge", books.record, "charge")
					n, err := durable.Do(ctx, "ship", calls.failing(3))
					if err != nil {
						_, _ = durable.Step(ctx, "refund", books.record, "refund")
					}
					return n, err
				})
				p.start("")
				h := flow.Handle(c.Submit(job))
				expect(t, c.AwaitState(h.ID, "failed"), "", 1)
				c.ExpectCode("retry_needs_choice", h.Retry(t.Context(), ""))
				c.ExpectCode("retry_needs_choice", nodetest.Err(h.Fork(t.Context(), "")))
				var err error
				switch choice {
				case "step":
					err = h.Retry(t.Context(), "charge")
				case "force":
					err = h.ForceRetry(t.Context())
				default:
					h, err = h.ForceFork(t.Context())
				}
				must(t, err)
				c.AwaitState(h.ID, "completed")
				books.expect(t, want)
			})
		})
	}
}
