package durabletest_test

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
)

// configuredApp waits ten minutes in an outage.
func configuredApp(t *testing.T, cfg durable.Config) *durable.App {
	cfg.Client = newApp(t).Client()
	cfg.Logger = slog.New(slog.DiscardHandler)
	cfg.OutageWait = 10 * time.Minute
	app, err := durable.New(cfg)
	equal(t, err, nil)
	return app
}

func responseError(status int, body string) error {
	return client.CheckResponse(&http.Response{StatusCode: status, Header: http.Header{"Retry-After": {"5"}}, Body: io.NopCloser(strings.NewReader(body))})
}

func TestIsOutage(t *testing.T) {
	always := func(outage, decided bool) func(error) (bool, bool) {
		return func(error) (bool, bool) { return outage, decided }
	}
	for name, test := range map[string]struct {
		isOutage func(error) (bool, bool)
		failure  error
		want     bool
	}{
		"own error":         {always(true, true), io.EOF, true},
		"rejected request":  {always(true, true), responseError(413, ""), true},
		"permanent":         {always(true, true), client.Permanent(io.EOF), false},
		"denied":            {always(false, true), responseError(503, ""), false},
		"denied rate limit": {always(false, true), responseError(429, ""), false},
		"undecided outage":  {always(false, false), responseError(503, ""), true},
		"undecided error":   {always(true, false), io.EOF, false},
		"panic":             {func(error) (bool, bool) { panic("bug") }, responseError(503, ""), true},
	} {
		for _, place := range []string{"handler", "step", "effect"} {
			app, calls := configuredApp(t, durable.Config{IsOutage: test.isOutage}), 0
			call := func(context.Context) (any, error) {
				calls++
				if calls < 14 {
					return nil, client.NotDone(test.failure)
				}
				return nil, nil
			}
			var run *durabletest.Run[any]
			switch place {
			case "handler":
				run = start(t, app, call)
			case "step":
				run = start(t, app, func(ctx context.Context) (any, error) { return durable.Do(ctx, "call", call) })
			case "effect":
				run = durabletest.New(t.Context(), durable.Effect(app, "pay:x", func(ctx context.Context, _ any) (any, error) { return call(ctx) }, nil), nil)
			}
			if _, err := run.Result(); (err == nil) != test.want {
				t.Errorf("%s in a %s: got %v after %d calls, want outage %v", name, place, err, calls, test.want)
			}
		}
	}
}

func TestCallsOfAFailingModel(t *testing.T) {
	const recovered = 15
	for name, test := range map[string]struct {
		text    string
		failure error // nil stalls
		options []durable.Option
		want    int32
	}{
		"outage before text":      {"", client.Outage(nil), nil, recovered},
		"outage after text":       {"Hi", client.Outage(nil), nil, recovered},
		"rate limit after text":   {"Hi", responseError(429, ""), nil, recovered},
		"cut after text":          {"Hi", io.ErrUnexpectedEOF, nil, 6},
		"timeout after text":      {"Hi", nil, []durable.Option{durable.Timeout(10 * time.Millisecond)}, 6},
		"413":                     {"", responseError(413, ""), nil, 4},
		"413 with retries":        {"", responseError(413, ""), []durable.Option{durable.Retries(1)}, 2},
		"OpenAI's long prompt":    {"", responseError(400, `{"error":{"code":"context_length_exceeded"}}`), nil, 4},
		"Anthropic's long prompt": {"", responseError(400, `{"type":"error","error":{"type":"invalid_request_error"}}`), nil, 4},
		"other code":              {"", responseError(400, `{"error":{"type":"invalid_request_error","code":"invalid_image_url"}}`), nil, 12},
		"only text":               {"", responseError(400, "context_length_exceeded"), nil, 12},
	} {
		var calls atomic.Int32
		write := func(ctx context.Context, text string, w io.Writer) error {
			_, err := io.WriteString(w, text)
			if calls.Add(1) == recovered {
				return err
			}
			if test.failure == nil {
				<-ctx.Done()
			}
			return test.failure
		}
		_, err := start(t, configuredApp(t, durable.Config{}), func(ctx context.Context) (any, error) {
			return durable.Stream(ctx, "model", write, test.text, test.options...)
		}).Result()
		if calls.Load() != test.want {
			t.Errorf("%s: got %d calls and %v, want %d calls", name, calls.Load(), err, test.want)
		}
	}
}

func TestStepWithoutRetriesFallsBackAtOnce(t *testing.T) {
	run := start(t, configuredApp(t, durable.Config{}), func(ctx context.Context) (any, error) {
		rate, _ := durable.Step(ctx, "rate", downFor(1), 7, durable.Retries(0))
		return rate, ctx.Err()
	})
	completes(t, run, 0)
	equal(t, run.Elapsed(), time.Duration(0))
}
