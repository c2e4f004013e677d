package durable_test

import (
	"context"
	"fmt"
	"log"

	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
)

// Only the orders that begin under revision 1 wait for the identity check.
func ExampleRevision() {
	app, err := durable.New(durable.Config{})
	if err != nil {
		log.Fatal(err)
	}
	order := durable.Task(app, "shop:order", func(ctx context.Context, cart string) (string, error) {
		if durable.Current(ctx).Revision >= 1 {
			if _, err := durable.Signal[bool](ctx, "kyc"); err != nil {
				return "", err
			}
		}
		return durable.Do(ctx, "ship", func(context.Context) (string, error) { return "shipped " + cart, nil })
	}, durable.Revision(1))

	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	fmt.Println(durabletest.New(ctx, order, "old cart").Revision(0).Result())

	run := durabletest.New(ctx, order, "new cart")
	fmt.Println(run.Advance(0), run.State())
	fmt.Println(run.Signal("kyc", true).Result())
	// Output:
	// shipped old cart <nil>
	// <nil> waiting
	// shipped new cart <nil>
}
