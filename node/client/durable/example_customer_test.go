package durable_test

import (
	"context"
	"fmt"
	"log"

	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
)

func ExampleCustomer() {
	app, err := durable.New(durable.Config{})
	if err != nil {
		log.Fatal(err)
	}
	search := durable.Task(app, "search:documents", func(ctx context.Context, query string) (string, error) {
		return fmt.Sprintf("%s in the documents of %s", query, durable.Current(ctx).Customer), nil
	})
	answer := durable.Task(app, "answer:question", func(ctx context.Context, question string) (string, error) {
		return durable.Call(ctx, "search", search, question) // the child inherits the customer
	})
	fmt.Println(durabletest.New(context.Background(), answer, "prices", durable.Customer("cus_81")).Result())
	// Output: prices in the documents of cus_81 <nil>
}
