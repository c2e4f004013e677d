package durable_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
)

// The lock holds while a task sleeps, so no addition is lost.
func ExampleAttempt_Reserve() {
	app, err := durable.New(durable.Config{})
	if err != nil {
		log.Fatal(err)
	}
	total := 0
	add := durable.Task(app, "add:one", func(ctx context.Context, n int) (any, error) {
		return nil, durable.Current(ctx).Reserve(ctx, api.NewReservation{Name: "total"}, func(api.Reservation) error {
			old, err := durable.Do(ctx, "read", func(context.Context) (int, error) { return total, nil })
			if err != nil {
				return err
			}
			if err := durable.Sleep(ctx, "work", time.Hour); err != nil {
				return err
			}
			_, err = durable.Do(ctx, "write", func(context.Context) (int, error) {
				total = old + n
				return total, nil
			})
			return err
		})
	})
	all := durable.Task(app, "add:all", func(ctx context.Context, numbers []int) (int, error) {
		_, err := durable.Map(ctx, "add", add, numbers)
		return total, err
	})
	fmt.Println(durabletest.New(context.Background(), all, []int{1, 2, 3, 4}).Result())
	// Output: 10 <nil>
}
