package guarantees_test

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// orderCalls counts the calls of all workers.
type orderCalls struct{ quotes, payments atomic.Int32 }

// startOrderWorker runs a workflow on a host of its own. The workflow saves a quote, pays, calls afterPayment and
// asks a person for the address.
func startOrderWorker(c *nodetest.Cluster, calls *orderCalls, afterPayment func(context.Context, *nodetest.Host)) *durable.Declared[string, string] {
	t := c.T()
	host := c.NewHost()
	logger := slog.New(slog.NewTextHandler(t.Output(), nil))
	app, err := durable.New(durable.Config{Client: host.Client(client.Config{}), Connection: client.Connection{Logger: logger}})
	if err != nil {
		t.Fatal(err)
	}
	pay := durable.Effect(app, "pay:order", func(context.Context, int32) (int32, error) { return calls.payments.Add(1), nil }, nil)
	order := durable.Task(app, "ship:order", func(ctx context.Context, item string) (string, error) {
		quote, err := durable.Do(ctx, "quote", func(context.Context) (int32, error) { return calls.quotes.Add(1), nil })
		if err != nil {
			return "", err
		}
		receipt, err := durable.Call(ctx, "pay", pay, quote)
		if err != nil {
			return "", err
		}
		afterPayment(ctx, host)
		address, err := durable.Ask[string](ctx, "address", "Where to?")
		return fmt.Sprintf("%s to %s, quote %d, receipt %d", item, address, quote, receipt), err
	})
	c.Go(func(ctx context.Context) { _ = app.Run(ctx, durable.RunConfig{Drain: -1}) }) // ends with the test
	return order
}

func TestWorkflowContinuesFromItsLastStep(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		if _, err := c.Admin.PutFleet(ctx, api.Fleet{FleetID: api.DefaultFleet, AutoApprove: []string{"pay:*"}}); err != nil {
			t.Fatal(err)
		}
		var calls orderCalls
		lost := make(chan struct{})
		startOrderWorker(c, &calls, func(ctx context.Context, host *nodetest.Host) {
			host.Unplug()
			close(lost)
			<-ctx.Done()
		})
		id := c.Submit(api.TaskSpec{Action: "ship", Target: "order", Input: []byte(`"tea"`)})
		<-lost
		c.Leader(1).Kill()

		order := startOrderWorker(c, &calls, func(context.Context, *nodetest.Host) {}).Handle(id)
		c.Eventually("the question", func() error {
			page, err := c.Admin.Questions(ctx, api.QuestionFilter{})
			if err == nil && len(page.Questions) != 1 {
				return fmt.Errorf("%d questions are open, want 1", len(page.Questions))
			}
			return err
		})
		if err := order.Answer(ctx, "address", "Oslo"); err != nil {
			t.Fatal(err)
		}
		got := string(c.AwaitState(id, "completed").Result)
		if want := `"tea to Oslo, quote 1, receipt 1"`; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		if calls.quotes.Load() != 1 || calls.payments.Load() != 1 {
			t.Errorf("got %d quotes and %d payments, want one of each", calls.quotes.Load(), calls.payments.Load())
		}
	})
}
