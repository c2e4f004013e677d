package durabletest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
)

func newApp(t *testing.T) *durable.App {
	t.Helper()
	c, err := client.New(client.Config{URLs: []string{"unix:" + t.TempDir() + "/absent"}})
	equal(t, err, nil)
	app, err := durable.New(durable.Config{Client: c, Connection: client.Connection{Logger: slog.New(slog.DiscardHandler)}})
	equal(t, err, nil)
	return app
}

func start(t *testing.T, app *durable.App, handler func(context.Context) (any, error)) *durabletest.Run[any] {
	return durabletest.New(t.Context(), durable.Task(app, "flow:x", func(ctx context.Context, _ any) (any, error) { return handler(ctx) }), nil)
}

func echo[T any](_ context.Context, v T) (T, error) { return v, nil }

func equal(t *testing.T, got, want any) {
	t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func completes[T any](t *testing.T, run *durabletest.Run[T], want any) {
	t.Helper()
	got, err := run.Result()
	equal(t, err, nil)
	equal(t, got, want)
}

func stops[T any](t *testing.T, run *durabletest.Run[T], state, text string) {
	t.Helper()
	if got, err := run.Result(); err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v and %v, want an error with %q", got, err, text)
	}
	equal(t, run.State(), state)
}

func TestEveryOperation(t *testing.T) {
	app, calls := newApp(t), 0
	read := durable.Remote[int, string](app, "read:x", durable.Limit{Running: 1})
	write := func(_ context.Context, text string, w io.Writer) error {
		calls++
		_, err := io.WriteString(w, text)
		return err
	}
	run := start(t, app, func(ctx context.Context) (any, error) {
		durable.Current(ctx).Logf("begin")
		text, _ := durable.Stream(ctx, "text", write, "hi")
		_, _ = durable.File(ctx, "out/f.txt", write, text)
		if err := durable.Sleep(ctx, "nap", time.Hour); err != nil {
			return nil, err
		}
		durable.Current(ctx).Logf("awake")
		id, _ := durable.StartChild(ctx, "kid", read, 0)
		notes, _ := durable.Map(ctx, "read", read, []int{1, 2})
		ok, err := durable.Ask[bool](ctx, "ok", "Ship?")
		return fmt.Sprint(id, notes, ok, durable.StepCount(ctx)), err
	})
	equal(t, run.Advance(time.Minute), nil)
	equal(t, len(run.Steps()), 3)
	stops(t, run, "waiting", "a handler of read:x")
	stops(t, run.Supply("read:x", "a").Supply("read/1", io.EOF), "waiting", `the question "ok"`)
	completes(t, run.Answer("ok", true), `task-2[{a <nil>} { step "read/1" failed (failed): EOF}] true 7`)
	equal(t, []any{calls, run.Elapsed(), string(run.File("out/f.txt")), run.Logs()}, "[2 1h0m0s hi begin\nawake\n]")
}

func TestContinueKeepsSignals(t *testing.T) {
	sum := durable.Task(newApp(t), "sum:x", func(ctx context.Context, total int) (int, error) {
		n, err := durable.Signal[int](ctx, "n")
		if err != nil || n == 0 {
			return total, err
		}
		_ = durable.Continue(ctx, total+n)
		return -1, nil // ignoring the error does not complete the task
	})
	run := durabletest.New(t.Context(), sum, 0).Signal("n", 1).Signal("n", 2).Signal("n", 0).Signal("n", 9)
	completes(t, run, 3)
	equal(t, len(run.UnreadSignals()), 1)
}

func TestFirstWithdrawsLosers(t *testing.T) {
	run := start(t, newApp(t), func(ctx context.Context) (any, error) {
		_, _ = durable.First(ctx, "race", durable.OnAnswer("ok", "Ship?"), durable.OnSignal("go", durable.Timeout(2*time.Hour)), durable.OnSleep("late", time.Hour))
		return durable.Signal[int](ctx, "go", durable.Timeout(5*time.Hour))
	})
	stops(t, run, "failed", "timed_out")
	equal(t, run.Elapsed(), 6*time.Hour)
	equal(t, run.Steps()[2].ErrorCode, "withdrawn")
}

func TestEffectWaitsAndIsTriedAgain(t *testing.T) {
	app, tries := newApp(t), 0
	pay := durable.Effect(app, "pay:x", func(ctx context.Context, _ int) (int, error) {
		_ = durable.Sleep(ctx, "nap", time.Hour)
		return durable.Do(ctx, "send", func(context.Context) (int, error) {
			if tries++; tries == 1 {
				return 0, errors.New("refused")
			}
			return tries, nil
		})
	}, func(context.Context, int) (int, bool, error) { return 0, false, nil }, durable.Compliance(api.Compliance{Regulations: []string{"gdpr"}}))
	run := start(t, app, func(ctx context.Context) (any, error) {
		return durable.Call(ctx, "pay", pay, 1, durable.DataClass("pii"))
	})
	completes(t, run, 2)
	equal(t, string(run.Effects()[0].Compliance), `{"data_classification":"pii","regulation_refs":["gdpr"]}`)
}

func TestCheckpointAndReservation(t *testing.T) {
	completes(t, start(t, newApp(t), func(ctx context.Context) (saved any, err error) {
		a := durable.Current(ctx)
		if err := a.Checkpoint(&saved); saved != nil {
			return saved, err
		}
		return nil, errors.Join(io.EOF, a.Reserve(ctx, api.NewReservation{Name: "db"}, func(api.Reservation) error { return a.Save(ctx, 7) }))
	}), 7)
}

type modelError struct{ Response *http.Response }

func (e *modelError) Error() string { return e.Response.Status }

func TestRateLimitDefersTheTask(t *testing.T) {
	model := func(ctx context.Context) (any, error) {
		p, err := durable.Proxy(ctx, "model")
		if err != nil {
			return nil, err
		}
		resp, err := p.HTTPClient.Get(p.BaseURL + "/v1/chat")
		if err != nil {
			return nil, err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return nil, fmt.Errorf("model: %w", &modelError{resp})
		}
		return resp.Header.Get("Charged"), nil
	}
	inStep := func(ctx context.Context) (any, error) {
		task, _ := durable.Do(ctx, "model", model)
		return task, nil
	}
	for _, handler := range []func(context.Context) (any, error){model, inStep} {
		calls := 0
		run := start(t, newApp(t), handler).Proxy("model", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Charged", r.Header.Get("X-Quorate-Task"))
			if calls++; calls <= 5 {
				w.Header().Set("Retry-After", "120")
				w.WriteHeader(http.StatusTooManyRequests)
			}
		}))
		completes(t, run, "task-1")
		equal(t, run.Elapsed(), 10*time.Minute)
	}
}

func TestMistakesFailTheTask(t *testing.T) {
	type secret struct{ pin int }
	other := durable.Remote[secret, int](newApp(t), "other:x")
	for text, handler := range map[string]func(context.Context) (any, error){
		"step_differs":     func(ctx context.Context) (any, error) { return durable.Step(ctx, "now", echo, time.Now()) },
		"value.pin":        func(ctx context.Context) (any, error) { return durable.Step(ctx, "a", echo, secret{1}) },
		"input.pin":        func(ctx context.Context) (any, error) { return durable.Call(ctx, "a", other, secret{1}) },
		"cannot be saved":  func(ctx context.Context) (any, error) { return durable.Step(ctx, "a", echo, io.EOF) },
		"does not support": func(ctx context.Context) (any, error) { return other.Submit(ctx, secret{}) },
		"invalid_value: step \"text\" has succeeded": func(ctx context.Context) (any, error) {
			_, _ = durable.Call(ctx, "text", other, secret{})
			return "the failure branch", nil
		},
		"handler itself": func(ctx context.Context) (any, error) {
			return durable.Do(ctx, "a", func(ctx context.Context) (int, error) { return 0, durable.Continue(ctx, 1) })
		},
	} {
		stops(t, start(t, newApp(t), handler).Supply("text", "seven"), "failed", text)
	}
}

func TestEndlessLoopIsAnError(t *testing.T) {
	stops(t, start(t, newApp(t), func(ctx context.Context) (any, error) { return nil, durable.Continue(ctx, 0) }), "waiting", "use Advance")
}
