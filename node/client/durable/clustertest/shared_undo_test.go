//go:build integration

package clustertest_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// orders serves a workflow that pays, directly or in a shared child, and then waits for a signal. A refund takes a minute.
func orders(c *nodetest.Cluster, inChild bool) (books *events, place func() string) {
	p, books := newProgram(c), new(events)
	refund := durable.Task(p.App, "undo:x", func(ctx context.Context, event string) (string, error) {
		if err := durable.Sleep(ctx, "bank", time.Minute); err != nil {
			return "", err
		}
		return books.record(ctx, event)
	})
	charge := durable.Effect(p.App, "charge:x", func(ctx context.Context, _ int) (string, error) {
		return books.record(ctx, "charge")
	}, nil)
	pay := func(ctx context.Context, _ int) (string, error) {
		if err := durable.Undo(ctx, "charge", refund, "refund"); err != nil {
			return "", err
		}
		return durable.Call(ctx, "charge", charge, 1, durable.Key("pay"))
	}
	checkout := durable.Task(p.App, "checkout:x", pay)
	p.job(func(ctx context.Context) (_ any, err error) {
		if inChild {
			_, err = durable.Call(ctx, "checkout", checkout, 1, durable.Key("checkout"))
		} else {
			_, err = pay(ctx, 1)
		}
		if err != nil {
			return nil, err
		}
		return durable.Signal[any](ctx, "ship")
	})
	p.start("")
	return books, func() string {
		id := c.Submit(api.TaskSpec{Action: "job", Target: "x"})
		c.Advance(5 * time.Second)
		return id
	}
}

// paidOrder completes an order whose call has its own undo, and returns the books.
func paidOrder(c *nodetest.Cluster) *events {
	p, books := newProgram(c), new(events)
	refund := durable.Task(p.App, "undo:x", books.record)
	charge := durable.Effect(p.App, "charge:x", books.record, nil)
	p.job(func(ctx context.Context) (any, error) {
		return durable.Call(ctx, "charge", charge, "charge", durable.Key("pay"), durable.UndoWith(refund, "refund"))
	})
	p.start("")
	c.AwaitState(c.Submit(job), "completed")
	return books
}

func TestDuplicateThatEndsAtAnyMomentRefundsNothing(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		books := paidOrder(c)
		states := map[string]bool{}
		for delay := time.Duration(0); delay < 60*time.Millisecond; delay += time.Millisecond {
			id := c.Submit(job)
			c.Advance(delay)
			_, _ = c.Admin.Cancel(t.Context(), id, "duplicate") // it may have completed
			awaitTask(c, id, "its end", func(task api.Task) bool { return task.CompletedAt != nil })
			states[c.Task(id).State] = true
			books.expect(t, "charge")
		}
		if !states["cancelled"] || !states["completed"] {
			t.Errorf("got the states %v, want cancellations before and after the run", states)
		}
	})
}

func TestDuplicateOrdersShareOneRefund(t *testing.T) {
	for name, inChild := range map[string]bool{"effect": false, "child": true} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
				books, place := orders(c, inChild)
				cancel := func(id string, wait time.Duration) {
					must(t, nodetest.Err(c.Admin.Cancel(t.Context(), id, "duplicate")))
					c.Advance(wait)
				}
				first, second := place(), place()
				cancel(first, 2*time.Minute)
				books.expect(t, "charge")
				why, err := c.Admin.Why(t.Context(), first)
				if details := strings.Join(why.Details, "\n"); err != nil || !strings.Contains(details, "skipped, because task "+second) {
					t.Errorf("why: got %q and %v, want the caller that relies on the charge", details, err)
				}
				if inChild { // the first order has created the child
					if _, err := c.Admin.Erase(t.Context(), first, "request"); err == nil || !strings.Contains(err.Error(), "undo steps") {
						t.Errorf("erase: got %v, want a refusal because of the undo steps", err)
					}
				}

				must(t, nodetest.Err(c.Admin.Retry(t.Context(), first)))
				c.Advance(5 * time.Second)
				cancel(second, 2*time.Minute)
				books.expect(t, "charge")

				cancel(first, 5*time.Second)
				late := place() // during the refund
				c.Advance(2 * time.Minute)
				books.expect(t, "charge, refund, charge")
				must(t, nodetest.Err(c.Admin.Signal(t.Context(), late, api.SignalRequest{Name: "ship", Value: []byte("1")})))
				c.AwaitState(late, "completed")

				must(t, nodetest.Err(c.Admin.Retry(t.Context(), second)))
				c.Advance(5 * time.Second)
				cancel(second, 2*time.Minute)
				c.AwaitState(second, "rolled_back")
				books.expect(t, "charge, refund, charge")
			})
		})
	}
}

// The dead letter has skipped its undo, so its retry calls the charge again, and needs the result.
func TestSharedEffectIsRetainedForADeadLetter(t *testing.T) {
	options := nodetest.Options{Nodes: 1, Shards: 4, Config: func(c *node.Config) {
		c.TaskRetention = time.Minute
		c.DeadLetterRetention = time.Hour
	}}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		books, place := orders(c, false)
		first := place()
		must(t, nodetest.Err(c.Admin.Signal(t.Context(), first, api.SignalRequest{Name: "ship", Value: []byte("1")})))
		c.AwaitState(first, "completed")
		duplicate := c.Submit(api.TaskSpec{Action: "job", Target: "x", Deadline: new(time.Now().Add(10 * time.Second))})
		c.Advance(5 * time.Minute)

		books.expect(t, "charge")
		if !c.Task(duplicate).DeadLetter {
			t.Fatal("the duplicate is no dead letter")
		}
		c.ExpectCode("task_not_found", nodetest.Err(c.Admin.Task(t.Context(), first, 0)))
		page, err := c.Admin.Tasks(t.Context(), api.TaskFilter{Action: "charge"})
		if err != nil || len(page.Tasks) != 1 {
			t.Errorf("got %d charges and %v, want the shared one", len(page.Tasks), err)
		}
	})
}
