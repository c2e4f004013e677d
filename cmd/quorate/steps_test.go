package main

import (
	"context"
	"strconv"
	"sync"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

func init() { commands["planner"] = planner }

// planner implements "planner": until the script ends, it runs a worker for plan:trip, which calls a
// child, asks two questions at once and waits for three signals.
func planner(ts *testscript.TestScript, _ bool, _ []string) {
	app, err := durable.New(durable.Config{Connection: client.Connection{URLs: []string{ts.Getenv("QUORATE_API")}}})
	ts.Check(err)
	quote := durable.Task(app, "plan:quote", func(_ context.Context, days int) (string, error) { return strconv.Itoa(80*days) + " EUR", nil })
	durable.Task(app, "plan:trip", func(ctx context.Context, _ any) (results [6]any, err error) {
		if results[0], err = durable.Call(ctx, "quote", quote, 3); err != nil {
			return results, err
		}
		var asking sync.WaitGroup // an error of either question also ends the waits below
		asking.Go(func() { results[1], _ = durable.Ask[any](ctx, "where", "Where to?") })
		results[2], _ = durable.Ask[any](ctx, "budget", "How much?", durable.To("ann"), durable.Schema(`{"type":"integer"}`))
		asking.Wait()
		for i := 3; i < len(results) && err == nil; i++ {
			results[i], err = durable.Signal[any](ctx, "paid")
		}
		return results, err
	})
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- app.Run(ctx, durable.RunConfig{}) }()
	ts.Defer(func() {
		stop()
		ts.Check(<-ended)
	})
}
