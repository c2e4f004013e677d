//go:build integration

package clustertest_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// completes runs a handler outside strict mode. Its task must have the result after one attempt.
func completes(t *testing.T, result string, handler func(context.Context) (any, error)) {
	nodetest.Run(t, oneNode, func(t *testing.T, c *nodetest.Cluster) {
		c.StartWorker(c.Admin, worker("a", func(ctx context.Context, _ *client.Task) (any, error) { return handler(ctx) }))
		expect(t, c.AwaitState(c.Submit(job), "completed"), result, 1)
	})
}

func replay(ctx context.Context) error { return durable.Sleep(ctx, "replay", 2*time.Second) }

type rateLimitError struct{ Response *http.Response }

func (rateLimitError) Error() string { return "slow down" }

// limited fails on all tries of the first run.
func (c *counter) limited(context.Context) (string, error) {
	if c.Add(1) > 3 {
		return "primary", nil
	}
	return "", rateLimitError{&http.Response{StatusCode: http.StatusTooManyRequests, Header: http.Header{"Retry-After": {"3"}}}}
}

func TestHandledRateLimitRunsTheFallback(t *testing.T) {
	var calls counter
	completes(t, `"fallback"`, func(ctx context.Context) (any, error) {
		text, err := durable.Do(ctx, "primary", calls.limited)
		if _, failed := errors.AsType[*durable.StepError](err); failed {
			text, err = durable.Do(ctx, "fallback", func(context.Context) (string, error) { return "fallback", nil })
		}
		return text, cmp.Or(err, replay(ctx))
	})
}

func TestReturnedRateLimitDefersTheTask(t *testing.T) {
	var calls counter
	completes(t, `"primary"`, func(ctx context.Context) (any, error) {
		return durable.Do(ctx, "outer", func(ctx context.Context) (string, error) { return durable.Do(ctx, "primary", calls.limited) })
	})
}

func TestRotatingKeyProvesNoSwap(t *testing.T) {
	var calls, uses counter
	poll := func(context.Context, string) (int32, error) { return calls.Add(1), nil }
	completes(t, "[1,2,3]", func(ctx context.Context) (any, error) {
		var results []int32
		for range 3 {
			n, err := durable.Step(ctx, "poll", poll, fmt.Sprint("sk-0123456789abcdef", uses.Add(1)%2))
			if err := cmp.Or(err, replay(ctx)); err != nil {
				return nil, err
			}
			results = append(results, n)
		}
		return results, nil
	})
}

func TestChildResultOfAnotherTypeCanBeHandled(t *testing.T) {
	nodetest.Run(t, oneNode, func(t *testing.T, c *nodetest.Cluster) {
		app, err := durable.New(durable.Config{Client: c.Admin})
		if err != nil {
			t.Fatal(err)
		}
		child := durable.Remote[int, int](app, "job:child")
		c.StartWorker(c.Admin, worker("a", func(ctx context.Context, task *client.Task) (any, error) {
			if task.Target == "child" {
				return "text", nil
			}
			_, err := durable.Call(ctx, "child", child, 1)
			if e, ok := errors.AsType[*durable.StepError](err); ok {
				return e.Code, nil
			}
			return nil, err
		}))
		expect(t, c.AwaitState(c.Submit(job), "completed"), `"invalid_value"`, 1)
	})
}
