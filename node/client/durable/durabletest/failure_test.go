package durabletest_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
)

// shop records calls, and fails each as often as outages says.
type shop struct {
	books   []string
	outages map[string]int
}

func (s *shop) do(_ context.Context, call string) (string, error) {
	if s.outages[call] > 0 {
		s.outages[call]--
		return "", client.NotDone(errors.New(call + " is down"))
	}
	s.books = append(s.books, call)
	return call, nil
}

func TestUncaughtErrorUsesAttempts(t *testing.T) {
	s := &shop{outages: map[string]int{"ship": 13}}
	run := start(t, newApp(t), func(ctx context.Context) (any, error) {
		return durable.Do(ctx, "outer", func(ctx context.Context) (string, error) {
			_, _ = durable.Step(ctx, "pack", s.do, "pack")
			return durable.Step(ctx, "ship", s.do, "ship", durable.RetryDelay(time.Hour))
		})
	})
	stops(t, run, "failed", "ship is down")
	equal(t, []any{run.Attempts(), run.Elapsed()}, "[4 8h0m7s]")
	equal(t, run.Retry(""), nil)
	completes(t, run, "ship")
	equal(t, s.books, "[pack ship]")
}

func TestRetryAfterARefundNeedsAChoice(t *testing.T) {
	for _, force := range []bool{false, true} {
		s := &shop{outages: map[string]int{"ship": 3}}
		run := start(t, newApp(t), func(ctx context.Context) (any, error) {
			_, _ = durable.Step(ctx, "charge", s.do, "charge")
			_, err := durable.Step(ctx, "ship", s.do, "ship")
			if err != nil {
				_, _ = durable.Step(ctx, "refund", s.do, "refund")
			}
			return s.books, err
		})
		stops(t, run, "failed", "ship is down")
		equal(t, strings.Contains(fmt.Sprint(run.Retry("")), `"refund" ran after`), true)
		if force {
			equal(t, run.ForceRetry(), nil)
			completes(t, run, "[charge refund ship]")
		} else {
			equal(t, run.Retry("charge"), nil)
			completes(t, run, "[charge refund charge ship]")
		}
	}
}

// startSaga books in a child, charges, waits for an hour and ships in a child.
func startSaga(t *testing.T, s *shop, options ...durable.Option) *durabletest.Run[string] {
	app := newApp(t)
	do := durable.Task(app, "do:x", s.do)
	durable.Effect(app, "pay:x", s.do, nil)
	book := durable.Task(app, "book:x", func(ctx context.Context, _ int) (string, error) {
		_, _ = durable.Step(ctx, "plan", s.do, "plan")
		_, _ = durable.Step(ctx, "book", s.do, "book")
		return "", durable.Undo(ctx, "book", do, "unbook")
	})
	flow := durable.Task(app, "flow:x", func(ctx context.Context, _ int) (string, error) {
		_, _ = durable.Call(ctx, "hotel", book, 0)
		_ = durable.Undo(ctx, "charge", do, "refund")
		if _, err := durable.Call(ctx, "charge", durable.Remote[string, string](app, "pay:x"), "charge"); err != nil {
			return "", err
		}
		_ = durable.Sleep(ctx, "nap", time.Hour)
		_, err := durable.Call(ctx, "ship", do, "ship")
		return durable.Current(ctx).Key, err
	})
	return durabletest.New(t.Context(), flow, 0, append(options, durable.Key("trip"))...)
}

func TestEveryEndUndoesAndARetryRepeats(t *testing.T) {
	for _, cause := range []string{"ship", "charge", "cancelled", "deadline"} {
		t.Run(cause, func(t *testing.T) {
			s := &shop{outages: map[string]int{cause: 4}}
			var options []durable.Option
			if cause == "deadline" {
				options = append(options, durable.Deadline(time.Minute))
			}
			run := startSaga(t, s, options...)
			equal(t, run.Advance(0), nil)
			if cause == "cancelled" {
				run.Cancel(cause)
			}
			stops(t, run, "rolled_back", cause)
			equal(t, run.Retry(""), nil)
			completes(t, run, "trip~2")
			if cause == "charge" {
				equal(t, s.books, "[plan book unbook book charge ship]")
			} else {
				equal(t, s.books, "[plan book charge refund unbook book charge ship]")
			}
		})
	}
}

func TestFailedUndoStopsTheRollback(t *testing.T) {
	s := &shop{outages: map[string]int{"ship": 4, "refund": 21}}
	run := startSaga(t, s)
	stops(t, run, "failed", "rollback_failed")
	equal(t, s.books, "[plan book charge]")
	equal(t, run.Retry(""), nil)
	stops(t, run, "rolled_back", "ship is down")
	equal(t, s.books, "[plan book charge refund unbook]")
}

func TestOtherCodeMayChangeInputs(t *testing.T) {
	s := new(shop)
	version := func(prompt string, order any) (*durable.App, *durabletest.Run[any]) {
		app := newApp(t)
		pay := durable.Effect(app, "pay:x", echo[any], nil)
		return app, start(t, app, func(ctx context.Context) (any, error) {
			draft, _ := durable.Step(ctx, "draft", s.do, prompt)
			_, _ = durable.Call(ctx, "pay", pay, order)
			_, _ = durable.Signal[int](ctx, "go")
			return durable.Step(ctx, "send", s.do, draft+" sent")
		})
	}
	_, run := version("old", map[string]any{"id": 1})
	stops(t, run, "waiting", "signal")
	next, _ := version("new", map[string]any{"id": 1, "gift": false})
	completes(t, run.Deploy(next).Signal("go", 1), "old sent")
	equal(t, len(run.Effects()), 1)
}
