package durable_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

// A dry run counts the tasks. Its cutoff limits the retry to those tasks, however often the call is repeated.
func ExampleApp_Bulk() {
	cluster := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { // a stand-in
		fmt.Fprint(w, `{"cutoff":"c","matched":120,"done":120}`)
	}))
	defer cluster.Close()
	app, err := durable.New(durable.Config{Connection: client.Connection{URLs: []string{cluster.URL}}})
	if err != nil {
		log.Fatal(err)
	}

	ctx := context.Background()
	outage := api.TaskFilter{DeadLetters: true, Error: "carrier timeout"}
	plan, err := app.Bulk(ctx, outage, api.BulkRequest{Verb: api.BulkRetry, DryRun: true}, nil)
	if err != nil {
		log.Fatal(err)
	}
	result, err := app.Bulk(ctx, outage, api.BulkRequest{Verb: api.BulkRetry, Cutoff: plan.Cutoff}, nil)
	fmt.Println("retried", result.Done, "of", plan.Matched, err)
	// Output: retried 120 of 120 <nil>
}
