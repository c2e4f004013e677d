package main

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

func init() {
	commands["planner"] = planner
	commands["failing-order"] = failingOrder
}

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
	runUntilScriptEnds(ts, app)
}

// failingOrder implements "failing-order": it runs a worker for place:order, which runs a step after its child has failed.
func failingOrder(ts *testscript.TestScript, _ bool, _ []string) {
	app, err := durable.New(durable.Config{Connection: client.Connection{URLs: []string{ts.Getenv("QUORATE_API")}}})
	ts.Check(err)
	card := durable.Task(app, "charge:card", func(context.Context, int) (int, error) { return 0, client.Permanent(errors.New("declined")) })
	durable.Task(app, "place:order", func(ctx context.Context, _ any) (any, error) {
		_, declined := durable.Call(ctx, "card", card, 1)
		_, err := durable.Step(ctx, "notify", func(context.Context, int) (bool, error) { return true, nil }, 1)
		return nil, cmp.Or(err, declined)
	})
	runUntilScriptEnds(ts, app)
}

func runUntilScriptEnds(ts *testscript.TestScript, app *durable.App) {
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- app.Run(ctx, durable.RunConfig{}) }()
	ts.Defer(func() {
		stop()
		ts.Check(<-ended)
	})
}

func TestUndoAndBackoffDetails(t *testing.T) {
	due := time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)
	for want, s := range map[string]api.Step{
		"not started":              {Kind: api.StepUndo, State: api.StepDone},
		"started by a rollback":    {Kind: api.StepUndo, State: api.StepDone, Undone: true, TaskID: "t1"},
		"skipped: nothing to undo": {Kind: api.StepUndo, State: api.StepDone, Undone: true},
		"(undone) 1":               {Kind: api.StepValue, State: api.StepDone, Undone: true, Value: []byte("1")},
		"backoff after: busy":      {Kind: api.StepSleep, State: api.StepDone, Error: "busy"},
		"next try at 2030-01-02T03:04:05Z after: busy": {Kind: api.StepSleep, State: api.StepOpen, Error: "busy", DueAt: &due},
	} {
		if got := stepMark(s) + stepDetail(s); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
