package durable_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
)

// The test runner replays a handler after each step, so the middleware sees the step twice.
func ExampleMiddleware() {
	logging := durable.Middleware{
		Attempt: func(ctx context.Context, task durable.AttemptInfo, next durable.Next) {
			fmt.Printf("%s: %+v\n", task.Capability, next(ctx))
		},
		Step: func(ctx context.Context, step durable.StepInfo, next durable.Next) {
			fmt.Println(step.Name, "is replayed:", step.Replayed)
			next(ctx)
		},
	}
	app, err := durable.New(durable.Config{OutageWait: 10 * time.Minute, Middleware: []durable.Middleware{logging}})
	if err != nil {
		log.Fatal(err)
	}
	write := durable.Task(app, "write:post", func(ctx context.Context, topic string) (string, error) {
		return durable.Do(ctx, "draft", func(context.Context) (string, error) { return "About " + topic, nil })
	})

	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	fmt.Println(durabletest.New(ctx, write, "tides").Result())
	// Output:
	// draft is replayed: false
	// write:post: {Err:<nil> Suspended:true}
	// draft is replayed: true
	// write:post: {Err:<nil> Suspended:false}
	// About tides <nil>
}

func ExampleConfig_isOutage() {
	errClosed := errors.New("the warehouse is closed")
	app, err := durable.New(durable.Config{
		OutageWait: 10 * time.Minute,
		IsOutage:   func(err error) (outage, decided bool) { return true, errors.Is(err, errClosed) },
	})
	if err != nil {
		log.Fatal(err)
	}
	calls := 0
	ship := durable.Task(app, "ship:order", func(ctx context.Context, _ any) (string, error) {
		return durable.Do(ctx, "pick", func(context.Context) (string, error) {
			calls++
			if calls < 8 {
				return "", errClosed
			}
			return "picked", nil
		})
	})

	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	run := durabletest.New(ctx, ship, nil)
	result, err := run.Result()
	fmt.Println(result, err, run.Elapsed())
	// Output: picked <nil> 31s
}
