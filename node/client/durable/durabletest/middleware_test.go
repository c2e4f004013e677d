package durabletest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/quorate/quorate/node/client/durable"
)

func TestMiddlewareSeesEveryTry(t *testing.T) {
	var seen []string
	var replayedErr error
	outer := durable.Middleware{Step: func(ctx context.Context, step durable.StepInfo, next durable.Next) {
		outcome := next(ctx)
		if !step.Replayed {
			seen = append(seen, fmt.Sprint(step.Name, " ", step.Kind, " ", step.Try, outcome))
		} else if step.Name == "bad" {
			replayedErr = outcome.Err
		}
	}}
	completes(t, start(t, configuredApp(t, durable.Config{Middleware: []durable.Middleware{outer, {}}}), func(ctx context.Context) (any, error) {
		_, _ = durable.Do(ctx, "bad", func(context.Context) (int, error) { return 0, io.EOF }, durable.Retries(1))
		_, _ = durable.Map(ctx, "all", durable.Func(echo[int]), []int{1})
		_, _ = durable.File(ctx, "a.txt", func(context.Context, int, io.Writer) error { return nil }, 0)
		return durable.Do(ctx, "tool", func(ctx context.Context) (int, error) { return 1, durable.Sleep(ctx, "nap", time.Hour) })
	}), 1)
	equal(t, seen[:5], "[bad value 1 {EOF false} bad value 2 {EOF false} all/0 value 1 {<nil> false} a.txt file 1 {<nil> false} tool value 1 {<nil> true}]")
	equal(t, seen[len(seen)-1], "tool value 1 {<nil> false}")
	equal(t, errors.Is(replayedErr, io.EOF), true)
}

func aroundEverything(hook func(context.Context, durable.Next)) durable.Middleware {
	return durable.Middleware{
		Attempt: func(ctx context.Context, _ durable.AttemptInfo, next durable.Next) { hook(ctx, next) },
		Step:    func(ctx context.Context, _ durable.StepInfo, next durable.Next) { hook(ctx, next) },
	}
}

func TestFirstMiddlewareIsOutermost(t *testing.T) {
	type pathKey struct{}
	named := func(name string) durable.Middleware {
		return aroundEverything(func(ctx context.Context, next durable.Next) {
			path, _ := ctx.Value(pathKey{}).(string)
			next(context.WithValue(ctx, pathKey{}, path+name))
		})
	}
	completes(t, start(t, configuredApp(t, durable.Config{Middleware: []durable.Middleware{named("a"), named("b")}}), func(ctx context.Context) (any, error) {
		return durable.Do(ctx, "read", func(ctx context.Context) (any, error) { return ctx.Value(pathKey{}), nil })
	}), "abab")
}

func TestFaultyMiddlewareChangesNoOutcome(t *testing.T) {
	for name, hook := range map[string]func(context.Context, durable.Next){
		"skips":         func(context.Context, durable.Next) {},
		"repeats":       func(ctx context.Context, next durable.Next) { _, _ = next(ctx), next(ctx) },
		"panics before": func(context.Context, durable.Next) { panic("bug") },
		"panics after":  func(ctx context.Context, next durable.Next) { panic(next(ctx)) },
		"recovers": func(ctx context.Context, next durable.Next) {
			defer func() { _ = recover() }()
			next(ctx)
		},
	} {
		t.Run(name, func(t *testing.T) {
			calls := 0
			run := start(t, configuredApp(t, durable.Config{Middleware: []durable.Middleware{aroundEverything(hook)}}), func(ctx context.Context) (any, error) {
				return durable.Do(ctx, "count", func(context.Context) (int, error) {
					calls++
					if calls == 1 {
						panic("the first attempt fails")
					}
					return calls, nil
				})
			})
			completes(t, run, 2)
			equal(t, run.Attempts(), 2)
		})
	}
}
