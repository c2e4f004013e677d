package durable_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
)

// Each step starts at its first page, and would continue at its own next page after a crash.
func ExampleAttempt_StepCheckpoint() {
	app, err := durable.New(durable.Config{OutageWait: 10 * time.Minute})
	if err != nil {
		log.Fatal(err)
	}
	copyTable := func(ctx context.Context, table string) (page int, err error) {
		t := durable.Current(ctx)
		for err = t.StepCheckpoint(ctx, &page); err == nil && page < 2; page++ {
			fmt.Println(table, page)
			err = t.SaveStepCheckpoint(ctx, page+1)
		}
		return page, err
	}
	export := durable.Task(app, "export:shop", func(ctx context.Context, _ any) (int, error) {
		if _, err := durable.Step(ctx, "users", copyTable, "users"); err != nil {
			return 0, err
		}
		return durable.Step(ctx, "orders", copyTable, "orders")
	})

	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	fmt.Println(durabletest.New(ctx, export, nil).Result())
	// Output:
	// users 0
	// users 1
	// orders 0
	// orders 1
	// 2 <nil>
}
