//go:build integration

package clustertest_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
)

type (
	order     struct{ ID string }
	giftOrder struct {
		ID   string
		Gift bool
	}
)

// deployShop starts a version of a workflow that waits for an answer after all its calls.
func deployShop[Order any](c *nodetest.Cluster, books *events, prompt, payment, question string, in Order) (stop func()) {
	p := newProgram(c)
	record := func(event string) func(context.Context, Order) (string, error) {
		return func(ctx context.Context, _ Order) (string, error) { return books.record(ctx, event) }
	}
	pack := durable.Task(p.App, "pack:x", record("pack"))
	pay := durable.Effect(p.App, "pay:x", record("pay"), nil)
	p.job(func(ctx context.Context) (any, error) {
		draft, _ := durable.Step(ctx, "draft", books.record, prompt)
		_, _ = durable.Map(ctx, "check", durable.Func(record("check")), []Order{in})
		_, _ = durable.Call(ctx, "pack", pack, in)
		_, _ = durable.Map(ctx, "packs", pack, []Order{in})
		receipt, err := durable.Call(ctx, payment, pay, in, durable.Key("A-17"))
		answer, _ := durable.Step(ctx, "review", func(ctx context.Context, _ string) (string, error) {
			answer, err := durable.Ask[string](ctx, "ok", question)
			return answer, cmp.Or(err, replay(ctx))
		}, prompt)
		return []string{draft, receipt, answer}, cmp.Or(err, replay(ctx))
	})
	return p.start(prompt)
}

func TestOrdinaryDeployFailsNoRun(t *testing.T) {
	for _, payment := range []string{"pay", "renamed"} {
		t.Run(payment, func(t *testing.T) {
			nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
				var books events
				stop := deployShop(c, &books, "old", "pay", "Aprove the order?", order{"A-17"})
				id := c.Submit(job)
				awaitSuspension(c, id)
				stop()
				deployShop(c, &books, "new", payment, "Approve the order?", giftOrder{ID: "A-17"})
				must(t, nodetest.Err(c.Admin.Signal(t.Context(), id, api.SignalRequest{Name: "review/ok", Value: []byte(`"yes"`)})))
				awaitTask(c, id, "the completion", func(task api.Task) bool { return task.State == "completed" })
				expect(t, c.Task(id), `["old","pay","yes"]`, 1)
				books.expect(t, "old, check, pack, pack, pay")
			})
		})
	}
}

func TestEditedRepetitionsKeepTheirOrder(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		var calls counter
		poll := func(context.Context, string) (int32, error) { return calls.Add(1), nil }
		deploy := func(prompt string) (stop func()) {
			p := newProgram(c)
			child := durable.Task(p.App, "poll:x", poll)
			p.job(func(ctx context.Context) (any, error) {
				var results []int32
				for range 3 {
					own, _ := durable.Step(ctx, "own", poll, prompt)
					other, _ := durable.Call(ctx, "child", child, prompt)
					results = append(results, own, other)
					_ = durable.Sleep(ctx, "nap", 5*time.Second)
				}
				return results, nil
			})
			return p.start(prompt)
		}
		stop := deploy("old")
		id := c.Submit(job)
		awaitSuspension(c, id)
		stop()
		deploy("new")
		expect(t, c.AwaitState(id, "completed"), "[1,2,3,4,5,6]", 1)
	})
}

func TestMismatchWaitsForAWorkerThatFits(t *testing.T) {
	for kind, changed := range map[string]string{"step": "bob ann", "child": "bob ann", "identity": "bob", "effect": "bob"} {
		t.Run(kind, func(t *testing.T) {
			nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
				var books events
				deploy := func(customers string) (stop func()) {
					p := newProgram(c)
					tasks := map[string]*durable.Declared[string, string]{
						"child":  durable.Task(p.App, "bill:x", books.record),
						"effect": durable.Effect(p.App, "pay:x", books.record, nil),
					}
					p.job(func(ctx context.Context) (receipt any, _ error) {
						for name := range strings.FieldsSeq(customers) {
							switch kind {
							case "step":
								receipt, _ = durable.Step(ctx, "bill", books.record, name)
							case "identity":
								receipt, _ = durable.Step(ctx, "bill", books.record, name, durable.Identity(name))
							default:
								receipt, _ = durable.Call(ctx, "bill", tasks[kind], name)
							}
						}
						return receipt, durable.Sleep(ctx, "nap", 5*time.Second)
					})
					return p.start(strings.ReplaceAll(customers, " ", "-"))
				}
				stop := deploy("ann")
				id := c.Submit(job)
				awaitSuspension(c, id)
				stop()
				deploy(changed)
				awaitMismatch(c, id, "bill")
				c.Advance(40 * time.Second) // the changed code tries again
				deploy("ann")
				expect(t, c.AwaitState(id, "completed"), `"ann"`, 1)
				books.expect(t, "ann")
			})
		})
	}
}

// The second run saves a step after its mismatch, and the third one proves the swap.
func TestProvenSwapStopsOutsideStrictMode(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		var runs, receipts counter
		bill := func(context.Context, string) (int32, error) { return receipts.Add(1), nil }
		c.StartWorker(c.Admin, worker("a", func(ctx context.Context, _ *client.Task) (any, error) {
			_, _ = durable.Step(ctx, "bill", bill, fmt.Sprint("sk-", 100*min(runs.Add(1), 2)))
			_ = replay(ctx)
			_ = replay(ctx)
			return durable.Step(ctx, "bill", bill, "sk-100")
		}))
		awaitMismatch(c, c.Submit(job), "has received its outcome")
	})
}

func TestDeclarationHoldsForEverySubmitter(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		var mails events
		p := newProgram(c)
		durable.Task(p.App, "send:mail", func(ctx context.Context, _ order) (any, error) {
			_, _ = mails.record(ctx, "begin")
			c.Advance(time.Second)
			_, _ = mails.record(ctx, "end")
			return nil, errDown
		}, durable.Retries(0), durable.Limit{Key: "ID", Each: 1})
		p.start("")
		h, err := durable.Remote[order, any](newProgram(c).App, "send:mail").Submit(t.Context(), order{"ann"})
		must(t, err)
		plain := api.TaskSpec{Action: "send", Target: "mail", Input: json.RawMessage(`{"ID":"ann"}`)}
		for _, id := range []string{h.ID, c.Submit(plain), c.Submit(plain)} {
			expect(t, c.AwaitState(id, "failed"), "", 1)
		}
		mails.expect(t, "begin, end, begin, end, begin, end")
	})
}

func TestRemoteEffectHasItsDeclaredTerms(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		var books events
		bank, shop := newProgram(c), newProgram(c)
		durable.Effect(bank.App, "pay:small", books.record, nil)
		durable.Effect(bank.App, "pay:large", books.record, nil, durable.Approvers(2))
		bank.start("")
		shop.job(func(ctx context.Context) (any, error) {
			return durable.Call(ctx, "pay", durable.Remote[string, string](shop.App, "pay:small"), "small")
		})
		shop.start("")
		large := c.Submit(api.TaskSpec{Action: "pay", Target: "large", Input: json.RawMessage(`"large"`)})
		expect(t, c.AwaitState(c.Submit(job), "completed"), `"small"`, 1)
		books.expect(t, "small")
		if got := c.Task(large).ApproversNeeded; got != 2 {
			t.Fatalf("the large payment needs %d approvers, want 2", got)
		}
	})
}

func TestLatestDeclarationWinsAndKeepsKeys(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		var first string
		for attempts := 1; attempts <= 2; attempts++ {
			p := newProgram(c)
			flow := p.job(func(context.Context) (any, error) { return nil, errDown }, durable.Retries(attempts-1))
			p.start("")
			expect(t, c.AwaitState(c.Submit(job), "failed"), "", attempts)
			h, err := flow.Submit(t.Context(), 1, durable.Key("once"))
			must(t, err)
			if first = cmp.Or(first, h.ID); h.ID != first {
				t.Fatalf("got the task %s for the key, want %s", h.ID, first)
			}
		}
	})
}

func TestWorkerWaitsForAnUpgrade(t *testing.T) {
	var format atomic.Uint32
	format.Store(4)
	options := fourShards
	options.MaxFormat = func(string) uint8 { return uint8(format.Load()) }
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		var calls counter
		p := newProgram(c)
		undo := durable.Task(p.App, "undo:x", calls.echo)
		saga := durable.Task(p.App, "saga:x", func(ctx context.Context, n int) (int, error) { return n, durable.Undo(ctx, "a", undo, n) })
		p.job(func(ctx context.Context) (any, error) { return durable.Do(ctx, "ship", calls.failing(100)) }, durable.Retries(1))
		p.start("")
		h, err := saga.Submit(t.Context(), 1)
		must(t, err)
		expect(t, c.AwaitState(c.Submit(job), "failed"), "", 1)
		awaitTask(c, h.ID, "a release", func(task api.Task) bool { return strings.Contains(task.LastError, "step protocol 3") })
		format.Store(5)
		c.Advance(time.Minute)
		expect(t, c.AwaitState(h.ID, "completed"), "1", 1)
		expect(t, c.AwaitState(c.Submit(job), "failed"), "", 2)
	})
}
