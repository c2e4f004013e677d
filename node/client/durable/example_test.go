package durable_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"strings"
	"time"

	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
)

// A step's result is saved. The test runner replays the handler after each step, as a worker does after
// a crash, but the model is called only once.
func ExampleStep() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	app, err := durable.New(durable.Config{Strict: true})
	if err != nil {
		log.Fatal(err)
	}

	callModel := func(_ context.Context, topic string) (string, error) {
		fmt.Println("calling the model")
		return "All about " + topic, nil
	}
	post := durable.Task(app, "write:post", func(ctx context.Context, topic string) (string, error) {
		return durable.Step(ctx, "draft", callModel, topic)
	})

	fmt.Println(durabletest.New(ctx, post, "tides").Result())
	// Output:
	// calling the model
	// All about tides <nil>
}

// A child is a task of its own, which any capable worker can run.
func ExampleCall() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	app, err := durable.New(durable.Config{Strict: true})
	if err != nil {
		log.Fatal(err)
	}

	count := durable.Task(app, "count:words", func(_ context.Context, text string) (int, error) {
		return len(strings.Fields(text)), nil
	})
	review := durable.Task(app, "review:post", func(ctx context.Context, text string) (string, error) {
		words, err := durable.Call(ctx, "count", count, text)
		if err != nil {
			return "", err
		}
		return fmt.Sprintf("%d words", words), nil
	})

	fmt.Println(durabletest.New(ctx, review, "All about tides").Result())
	// Output: 3 words <nil>
}

// A question suspends the task. On a cluster, a person answers with `quorate task answer`.
func ExampleAsk() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	app, err := durable.New(durable.Config{Strict: true})
	if err != nil {
		log.Fatal(err)
	}

	title := durable.Task(app, "title:post", func(ctx context.Context, draft string) (string, error) {
		return durable.Ask[string](ctx, "title", "Which title fits "+draft+"?")
	})

	run := durabletest.New(ctx, title, "All about tides")
	_, err = run.Result()
	fmt.Println("waiting:", errors.Is(err, durabletest.ErrWaiting))
	fmt.Println(run.Answer("title", "High water").Result())
	// Output:
	// waiting: true
	// High water <nil>
}

// The bank pays, but its response is lost. The verifier finds the payment, so it is not repeated.
// On a cluster, the effect first waits for approval.
func ExampleEffect() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	app, err := durable.New(durable.Config{Strict: true})
	if err != nil {
		log.Fatal(err)
	}

	receipts := map[string]string{}
	send := func(_ context.Context, order string) (string, error) {
		fmt.Println("paying", order)
		receipts[order] = "receipt-1"
		return "", errors.New("connection reset")
	}
	verify := func(_ context.Context, order string) (receipt string, happened bool, err error) {
		fmt.Println("verifying", order)
		receipt, happened = receipts[order]
		return receipt, happened, nil
	}
	pay := durable.Effect(app, "pay:refund", send, verify)
	refund := durable.Task(app, "refund:order", func(ctx context.Context, order string) (string, error) {
		return durable.Call(ctx, "pay", pay, order, durable.Key(order))
	})

	fmt.Println(durabletest.New(ctx, refund, "A-17").Result())
	// Output:
	// paying A-17
	// verifying A-17
	// receipt-1 <nil>
}

// App.Run stores the schedule, and the cluster then submits a task without an input every night.
// The test runner fires no schedules, so this example runs one night's task itself.
func ExampleCron() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	app, err := durable.New(durable.Config{Strict: true})
	if err != nil {
		log.Fatal(err)
	}

	export := func(context.Context, struct{}) (string, error) {
		return "exported", nil
	}
	nightly := durable.Task(app, "export:all", export, durable.Cron("30 2 * * *", "Europe/Berlin"), durable.Missed("all"))

	fmt.Println(durabletest.New(ctx, nightly, struct{}{}).Result())
	// Output: exported <nil>
}

// A unit test needs no cluster. It skips sleeps, and can supply the result of another worker's task.
func Example_unitTest() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	app, err := durable.New(durable.Config{Strict: true})
	if err != nil {
		log.Fatal(err)
	}

	email := durable.Remote[string, string](app, "send:email")
	remind := durable.Task(app, "remind:customer", func(ctx context.Context, customer string) (string, error) {
		if err := durable.Sleep(ctx, "wait", 72*time.Hour); err != nil {
			return "", err
		}
		return durable.Call(ctx, "email", email, customer)
	})

	run := durabletest.New(ctx, remind, "acme").Supply("send:email", "sent")
	fmt.Println(run.Result())
	fmt.Println(run.State(), "after", run.Elapsed())
	// Output:
	// sent <nil>
	// completed after 72h0m0s
}

// Shipping fails for good, so the charge is undone. The retry charges again, under a new key.
func ExampleUndo() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	app, err := durable.New(durable.Config{Strict: true})
	if err != nil {
		log.Fatal(err)
	}

	charge := durable.Effect(app, "charge:order", func(ctx context.Context, _ string) (bool, error) {
		fmt.Println("charging with the key", durable.Current(ctx).Key)
		return true, nil
	}, nil)
	refund := durable.Task(app, "refund:order", func(_ context.Context, order string) (bool, error) {
		fmt.Println("refunding", order)
		return true, nil
	})
	outage := errors.New("the carrier is down")
	ship := func(context.Context, string) (string, error) { return "shipped", outage }
	place := durable.Task(app, "place:order", func(ctx context.Context, order string) (string, error) {
		if err := durable.Undo(ctx, "charge", refund, order); err != nil {
			return "", err
		}
		if _, err := durable.Call(ctx, "charge", charge, order, durable.Key(order)); err != nil {
			return "", err
		}
		return durable.Step(ctx, "ship", ship, order, durable.Timeout(30*time.Second))
	})

	run := durabletest.New(ctx, place, "A-17")
	_, err = run.Result()
	fmt.Println(err)
	outage = nil
	if err := run.Retry(""); err != nil {
		log.Fatal(err)
	}
	fmt.Println(run.Result())
	// Output:
	// charging with the key A-17
	// refunding A-17
	// task task-1 is rolled_back: step "ship" failed: the carrier is down
	// charging with the key A-17~2
	// shipped <nil>
}

// Each input gets a handle or an error. Any program can call SubmitMany; here a handler does, in the test runner.
func ExampleDeclared_SubmitMany() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	app, err := durable.New(durable.Config{Strict: true})
	if err != nil {
		log.Fatal(err)
	}

	invite := durable.Remote[string, any](app, "invite:guest")
	party := durable.Task(app, "plan:party", func(ctx context.Context, guests []string) (any, error) {
		for i, s := range invite.SubmitMany(ctx, guests, durable.KeyBy(strings.ToLower)) {
			if s.Err != nil {
				fmt.Println(guests[i], "was rejected")
				continue
			}
			fmt.Println(guests[i], s.Handle.ID)
		}
		return nil, nil
	})

	if _, err := durabletest.New(ctx, party, []string{"Ada", "ADA", "Bob", "Ada"}).Result(); err != nil {
		log.Fatal(err)
	}
	// Output:
	// Ada task-2
	// ADA was rejected
	// Bob task-3
	// Ada task-2
}
