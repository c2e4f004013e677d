//go:build integration

package clustertest_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// underBothWorkers runs a test whose serve starts p with a handler of job, under App.Run and under Client.Work.
func underBothWorkers(t *testing.T, test func(t *testing.T, p *program, serve func(func(context.Context) (any, error)))) {
	for _, kind := range []string{"app", "client"} {
		t.Run(kind, func(t *testing.T) {
			nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
				p := newProgram(c)
				test(t, p, func(handler func(context.Context) (any, error)) {
					if kind == "app" {
						p.job(handler)
					} else {
						c.StartWorker(c.Admin, worker("a", func(ctx context.Context, _ *client.Task) (any, error) { return handler(ctx) }))
					}
					p.start("")
				})
			})
		})
	}
}

func TestRetryRepeatsWhatWasUndone(t *testing.T) {
	underBothWorkers(t, func(t *testing.T, p *program, serve func(func(context.Context) (any, error))) {
		var calls counter
		var books events
		undo := durable.Task(p.App, "undo:x", books.record)
		charge := durable.Effect(p.App, "charge:x", func(ctx context.Context, _ int) (string, error) {
			return books.record(ctx, "charge "+durable.Current(ctx).Key)
		}, nil)
		serve(func(ctx context.Context) (any, error) {
			key, _ := durable.TaskKey(ctx)
			_, _ = durable.Step(ctx, "plan", books.record, "plan")
			_, _ = durable.Do(ctx, "tool", func(ctx context.Context) (string, error) {
				_ = durable.Undo(ctx, "hotel", undo, "cancel "+key)
				return books.record(ctx, "book "+key)
			})
			_ = durable.Undo(ctx, "charge", undo, "refund")
			_, _ = durable.Call(ctx, "charge", charge, 1, durable.Key("pay"))
			return durable.Do(ctx, "ship", calls.failing(1), durable.Retries(0))
		})
		id := p.c.Submit(api.TaskSpec{Action: "job", Target: "x", IdempotencyKey: "trip"})
		p.c.AwaitState(id, "rolled_back")
		must(t, nodetest.Err(p.c.Admin.Retry(t.Context(), id)))
		p.c.AwaitState(id, "completed")
		books.expect(t, "plan, book trip, charge pay, refund, cancel trip, book trip~2, charge pay~2")
	})
}

// The undo waits for the running step, but not for the end of the lease.
func TestCancellationUndoesARunningStep(t *testing.T) {
	underBothWorkers(t, func(t *testing.T, p *program, serve func(func(context.Context) (any, error))) {
		var sandbox events
		undo, started := durable.Task(p.App, "undo:x", sandbox.record), make(chan struct{})
		serve(func(ctx context.Context) (any, error) {
			_ = durable.Undo(ctx, "sandbox", undo, "delete")
			return durable.Do(ctx, "sandbox", func(ctx context.Context) (string, error) {
				close(started)
				p.c.Advance(4 * time.Second)
				return sandbox.record(ctx, "create")
			})
		})
		id := p.c.Submit(api.TaskSpec{Action: "job", Target: "x", LeaseSeconds: 3600})
		<-started
		must(t, nodetest.Err(p.c.Admin.Cancel(t.Context(), id, "")))
		p.c.AwaitState(id, "rolled_back")
		sandbox.expect(t, "create, delete")
	})
}

func TestRollbackWaitsForAnAbandonedFunction(t *testing.T) {
	underBothWorkers(t, func(t *testing.T, p *program, serve func(func(context.Context) (any, error))) {
		var books events
		undo := durable.Task(p.App, "undo:x", books.record)
		serve(func(ctx context.Context) (any, error) {
			_ = durable.Undo(ctx, "charge", undo, "refund")
			return durable.Do(ctx, "charge", func(ctx context.Context) (string, error) {
				p.c.Advance(4 * time.Second)
				return books.record(ctx, "charge")
			}, durable.Timeout(time.Second), durable.Retries(0))
		})
		p.c.AwaitState(p.c.Submit(job), "rolled_back")
		books.expect(t, "charge, refund")
	})
}

func TestDeadlineUndoesWithoutTheWorker(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		var sandbox events
		p, cleaner := newProgram(c), newProgram(c)
		durable.Effect(cleaner.App, "undo:x", sandbox.record, nil)
		cleaner.start("")
		p.job(func(ctx context.Context) (any, error) {
			_ = durable.Undo(ctx, "sandbox", durable.Remote[string, string](p.App, "undo:x"), "delete")
			_, _ = durable.Step(ctx, "sandbox", sandbox.record, "create")
			return durable.Signal[any](ctx, "never")
		}, durable.Deadline(10*time.Second))
		stop := p.start("")
		id := c.Submit(job)
		awaitSuspension(c, id)
		stop()
		c.AwaitState(id, "rolled_back")
		sandbox.expect(t, "create, delete")
	})
}

func TestReorderedUndosEachRunOnce(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		var undone events
		p := newProgram(c)
		undo := durable.Task(p.App, "undo:x", undone.record)
		p.job(func(ctx context.Context) (any, error) {
			if durable.Current(ctx).Number > 1 {
				_ = durable.Undo(ctx, "seat", undo, "bob")
			}
			return nil, errors.Join(errDown, durable.Undo(ctx, "seat", undo, "ann"))
		})
		p.start("")
		c.AwaitState(c.Submit(job), "rolled_back")
		undone.expect(t, "bob, ann")
	})
}

func TestCompletionUndoesNothingAndWarns(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		var books events
		p := newProgram(c)
		pay := durable.Effect(p.App, "pay:x", books.record, nil)
		p.job(func(ctx context.Context) (any, error) {
			_ = durable.Undo(ctx, "pay", pay, "refund")
			_ = durable.Undo(ctx, "misspelled", pay, "refund")
			_, _ = durable.Call(ctx, "pay", pay, "first")
			return durable.Call(ctx, "pay", pay, "second")
		})
		p.start("")
		c.AwaitState(c.Submit(job), "completed")
		books.expect(t, "first, second")
		for _, warning := range []string{"names no step", "without a key"} {
			if strings.Count(p.log.String(), warning) != 1 {
				t.Errorf("got the log %s, want %q once", &p.log, warning)
			}
		}
	})
}
