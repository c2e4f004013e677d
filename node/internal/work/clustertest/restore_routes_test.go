//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// routedOrder is the input of every task on the way to one payment.
type routedOrder struct {
	Route    string
	Verified bool
}

// plainBank deduplicates nothing, and no restore changes it.
type plainBank struct {
	c *nodetest.Cluster

	mu       sync.Mutex // guards payments
	payments map[routedOrder]int
}

// paymentRoutes has the ways in which a task causes an effect. ctx names that task as the creator.
var paymentRoutes = map[string]func(ctx context.Context, b *plainBank, o routedOrder) error{
	"submission": submitPayment,
	"action": func(ctx context.Context, b *plainBank, o routedOrder) error {
		_, err := b.c.Admin.Action(ctx, api.ActionRequest{AgentID: "script", TaskSpec: o.payment()},
			func(context.Context, api.ActionVerdict) (any, error) { return b.add(o, 1), nil })
		if nodetest.Code(err) == "unknown_verify_first" && !o.Verified {
			return client.Release(err, 5*time.Second)
		}
		return err
	},
	"script": func(ctx context.Context, b *plainBank, o routedOrder) error {
		return nodetest.Err(b.c.Admin.Submit(ctx, o.task("script")))
	},
	"workflow": func(ctx context.Context, b *plainBank, o routedOrder) error {
		return nodetest.Err(b.c.Admin.Submit(ctx, o.task("workflow")))
	},
	"message": func(ctx context.Context, b *plainBank, o routedOrder) error {
		run := o.task("keyed")
		message := api.KeyedSend{Key: run.IdempotencyKey, Name: "order", Value: run.Input, Task: api.TaskSpec{Action: "run", Target: "keyed"}}
		return nodetest.Err(b.c.Admin.SendKeyed(ctx, message))
	},
}

func submitPayment(ctx context.Context, b *plainBank, o routedOrder) error {
	return nodetest.Err(b.c.Admin.Submit(ctx, o.payment()))
}

func (o routedOrder) task(target string) api.TaskSpec {
	input, _ := json.Marshal(o) // cannot fail
	return api.TaskSpec{Action: "run", Target: target, Input: input, IdempotencyKey: fmt.Sprint(target, "-", o.Route, "-", o.Verified),
		RetryPolicy: &api.RetryPolicy{MaxRetries: new(0)}}
}

func (o routedOrder) payment() api.TaskSpec {
	spec := o.task("bank")
	spec.Action = "pay"
	spec.Guarantee = "exactly_once"
	spec.LeaseSeconds = 10
	spec.Verify = []byte(`{"person":"*"}`)
	if o.Verified {
		spec.Verify = fmt.Appendf(nil, `{"action":"run","target":"verifier","input":%s}`, spec.Input)
	}
	return spec
}

// add makes the given number of payments, and returns the order's total.
func (b *plainBank) add(o routedOrder, payments int) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.payments[o] += payments
	return b.payments[o]
}

func (b *plainBank) handle(ctx context.Context, t *client.Task) (any, error) {
	var o routedOrder
	if t.Target == "keyed" {
		_, err := fmt.Sscanf(b.c.Task(t.TaskID).RunKey, "keyed-message-%t", &o.Verified)
		o.Route = "message"
		return nil, errors.Join(err, submitPayment(ctx, b, o))
	}
	if err := json.Unmarshal(t.Input, &o); err != nil {
		return nil, err
	}
	switch t.Target {
	case "bank":
		return b.add(o, 1), nil
	case "verifier":
		return b.add(o, 0) > 0, nil
	case "script":
		return nil, submitPayment(ctx, b, o)
	case "workflow":
		step := api.StepRequest{Name: "pay", Task: new(o.payment()), Detached: true}
		return nil, nodetest.Err(b.c.Admin.SaveSteps(ctx, t.TaskID, api.StepsRequest{AgentID: "clerk", Epoch: t.Epoch, Steps: []api.StepRequest{step}}))
	}
	return nil, paymentRoutes[o.Route](ctx, b, o)
}

func (b *plainBank) startWorker() (stop func() error) {
	manifest := b.c.Manifest("clerk", "pay:bank", "run:order", "run:script", "run:workflow", "run:keyed", "run:verifier")
	return b.c.StartWorker(b.c.Admin, client.WorkConfig{Manifest: manifest, Concurrency: 16, Handler: b.handle})
}

// awaitPayment waits until the order's payment has the given state, and checks that it was made once.
func (b *plainBank) awaitPayment(o routedOrder, state string) (found api.Task) {
	t := b.c.T()
	t.Helper()
	b.c.Eventually(fmt.Sprintf("the payment of %+v to be %s", o, state), func() error {
		page, err := b.c.Admin.Tasks(t.Context(), api.TaskFilter{Action: "pay", States: []string{state, "completed"}})
		for _, found = range page.Tasks {
			if found.IdempotencyKey == o.payment().IdempotencyKey {
				return nil
			}
		}
		return errors.Join(err, errors.New("it is not"))
	})
	if payments := b.add(o, 0); payments != 1 || found.State != state {
		t.Errorf("%+v is %s after %d payments, want %s after 1", o, found.State, payments, state)
	}
	return found
}

func runPlainBank(t *testing.T, test func(*testing.T, *nodetest.Cluster, *plainBank)) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 4, Config: approvePayments}, func(t *testing.T, c *nodetest.Cluster) {
		test(t, c, &plainBank{c: c, payments: map[routedOrder]int{}})
		c.VerifyLedgers()
	})
}

func TestRestoreRepeatsNoPaymentOfAnyRoute(t *testing.T) {
	runPlainBank(t, func(t *testing.T, c *nodetest.Cluster, b *plainBank) {
		orders := map[routedOrder]string{}
		for route := range paymentRoutes {
			for _, o := range []routedOrder{{route, false}, {route, true}} {
				orders[o] = c.Submit(o.task("order"))
			}
		}
		backup := c.Backup()
		stop := b.startWorker()
		for o := range orders {
			b.awaitPayment(o, "completed")
		}
		for range 2 {
			_ = stop() // it returns the cancellation
			c.Advance(time.Second)
			c.Restore(node.RestoreConfig{Backup: backup})
			backup = c.Backup() // the second restore follows the first in one history
			stop = b.startWorker()
			for o, id := range orders {
				if !o.Verified {
					payment := b.awaitPayment(o, "unknown").TaskID
					_, _ = c.Admin.Resolve(t.Context(), payment, api.Resolution{As: "completed", Evidence: "the statement"}) // awaitPayment checks it
				}
				b.awaitPayment(o, "completed")
				if order := must(c.Admin.Task(t.Context(), id, 30*time.Second))(t); order.State != "completed" {
					t.Errorf("the order %+v is %s with the error %q, want completed", o, order.State, order.LastError)
				}
			}
		}
	})
}

func TestRestoreVerifiesAPaymentThatIsSubmittedAgain(t *testing.T) {
	runPlainBank(t, func(t *testing.T, c *nodetest.Cluster, b *plainBank) {
		lost := routedOrder{"submission", true}
		backup := c.Backup()
		stop := b.startWorker()
		c.AwaitState(c.Submit(lost.payment()), "completed")
		_ = stop() // it returns the cancellation
		c.Restore(node.RestoreConfig{Backup: backup})
		c.RestartAll()
		id := c.Submit(lost.payment())
		why := must(c.Admin.Why(t.Context(), id))(t)
		doctor := must(c.Admin.Doctor(t.Context()))(t)
		for got, want := range map[string]string{why.Summary: "verified before its first run", fmt.Sprint(doctor): "verified before their first run until"} {
			if !strings.Contains(got, want) {
				t.Errorf("got %s, want %q", got, want)
			}
		}
		b.startWorker()
		b.awaitPayment(lost, "completed")
	})
}

func TestRestoreLetsNewPaymentsRunWithoutAPerson(t *testing.T) {
	runPlainBank(t, func(t *testing.T, c *nodetest.Cluster, b *plainBank) {
		c.Restore(node.RestoreConfig{Backup: c.Backup()})
		c.Advance(time.Second)
		b.startWorker()
		for route := range paymentRoutes {
			for _, o := range []routedOrder{{route, false}, {route, true}} {
				c.AwaitState(c.Submit(o.task("order")), "completed")
				if payment := b.awaitPayment(o, "completed"); payment.Attempts != 1 {
					t.Errorf("%+v took %d attempts, want 1", o, payment.Attempts)
				}
			}
		}
	})
}

func TestRestoreRepeatsNoScheduledPaymentAfterClocksWereAhead(t *testing.T) {
	var ahead atomic.Int64
	ahead.Store(int64(2 * time.Minute))
	options := nodetest.Options{Nodes: 1, Config: func(cfg *node.Config) {
		approvePayments(cfg)
		offset := time.Duration(ahead.Load())
		cfg.Now = func() time.Time { return time.Now().Add(offset) }
	}}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		b := &plainBank{c: c, payments: map[routedOrder]int{}}
		handle := func(_ context.Context, task *client.Task) (any, error) {
			if task.Target == "bank" {
				return b.add(routedOrder{Route: task.IdempotencyKey}, 1), nil
			}
			var effect struct {
				Key string `json:"idempotency_key"`
			}
			err := json.Unmarshal(task.Context, &effect)
			return b.add(routedOrder{Route: effect.Key}, 0) > 0, err
		}
		worker := client.WorkConfig{Manifest: c.Manifest("clerk", "pay:bank", "run:verifier"), Concurrency: 4, Handler: handle}
		rent := routedOrder{"schedule", true}.payment()
		rent.IdempotencyKey = ""
		must(c.Admin.PutSchedule(t.Context(), api.Schedule{Name: "rent", Cron: "@every 10s", Missed: "all", Overlap: "allow", Task: rent}))(t)
		backup := c.Backup()
		stop := c.StartWorker(c.Admin, worker)
		c.Advance(35 * time.Second)
		_ = stop() // it returns the cancellation
		paid := must(c.Admin.Tasks(t.Context(), api.TaskFilter{Action: "pay", States: []string{"completed"}}))(t).Tasks
		if len(paid) < 3 {
			t.Fatalf("%d payments precede the restore, want at least 3", len(paid))
		}

		ahead.Store(0)
		c.Restore(node.RestoreConfig{Backup: backup})
		c.StartWorker(c.Admin, worker)
		c.Advance(3 * time.Minute)
		again := must(c.Admin.Tasks(t.Context(), api.TaskFilter{Action: "pay", States: []string{"completed"}}))(t).Tasks
		for _, p := range paid {
			fired := slices.ContainsFunc(again, func(a api.Task) bool { return a.IdempotencyKey == p.IdempotencyKey })
			if payments := b.add(routedOrder{Route: p.IdempotencyKey}, 0); payments != 1 || !fired {
				t.Errorf("%s has %d payments, and completed again: %t; want 1 and true", p.IdempotencyKey, payments, fired)
			}
		}
	})
}
