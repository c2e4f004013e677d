//go:build integration

package clustertest_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// retryOutcome is what follows the retry of a run that has paid for the message a, after a run for b has completed.
type retryOutcome struct {
	stop  string // "refused": the retry is; "failed": the restarted run has; "": the run completes
	state string // at the end, after a forced retry if the run has stopped
	paid  string
}

// paymentRoutes are the ways in which a keyed run can pay.
var paymentRoutes = map[string]retryOutcome{
	"no effect":            {"", "ba", ""},
	"step":                 {"", "ba", "a, b"},
	"sequence":             {"", "ba", "a, a2, b, b2"},
	"concurrent":           {"", "ba", "fee, fee, fee, fee"},
	"child, then step":     {"", "ba", "a, b"},
	"step, then new step":  {"", "ba", "a, b, late"},
	"skipped step":         {"", "ba", "a"},
	"renamed, same input":  {"", "ba", "fee, fee"},
	"send":                 {"", "ba", "a, b"},
	"send, then new send":  {"", "ba", "a, b, late"},
	"named step":           {"failed", "ba", "a, b, ba"},
	"caught":               {"failed", "ba", "a, b, ba"},
	"other capability":     {"failed", "ba", "a, b, ba"},
	"child in place of it": {"failed", "ba", "a, b, ba"},
	"named send":           {"failed", "ba", "a, b, ba"},
	"map":                  {"refused", "b", "a, b"},
	"child":                {"refused", "b", "a, b"},
	"grandchild":           {"refused", "b", "a, b"},
	"submission":           {"refused", "b", "a, b"},
}

// restartedPayment is what the first run pays after it has restarted with the newer state.
const restartedPayment = "ba"

// declarePayments returns the function that pays by each of the paymentRoutes.
func declarePayments(app *durable.App, paid *events) map[string]func(context.Context, string) error {
	pay := durable.Effect(app, "pay:x", func(_ context.Context, text string) (int, error) { return paid.Write([]byte(text)) }, nil)
	child := durable.Task(app, "child:x", func(ctx context.Context, text string) (int, error) { return durable.Call(ctx, "pay", pay, text) })
	parent := durable.Task(app, "parent:x", func(ctx context.Context, text string) (int, error) { return durable.Call(ctx, "child", child, text) })
	pure := durable.Task(app, "pure:x", func(ctx context.Context, text string) (int, error) {
		return durable.Do(ctx, "count", func(context.Context) (int, error) { return len(text), nil })
	})
	teller := durable.Keyed(app, "teller:x", func(ctx context.Context, _ int) (int, error) {
		text, err := durable.Signal[string](ctx, "m")
		if err != nil {
			return 0, err
		}
		return durable.Call(ctx, "pay", pay, text)
	})
	payBy := map[string]func(context.Context, string) error{
		"step":       func(ctx context.Context, s string) error { return nodetest.Err(durable.Call(ctx, "pay", pay, s)) },
		"named step": func(ctx context.Context, s string) error { return nodetest.Err(durable.Call(ctx, "pay-"+s, pay, s)) },
		"map": func(ctx context.Context, s string) error {
			return nodetest.Err(durable.Map(ctx, "pay", pay, []string{s}))
		},
		"child":      func(ctx context.Context, s string) error { return nodetest.Err(durable.Call(ctx, "pay", child, s)) },
		"grandchild": func(ctx context.Context, s string) error { return nodetest.Err(durable.Call(ctx, "pay", parent, s)) },
		"submission": func(ctx context.Context, s string) error { return nodetest.Err(child.Submit(ctx, s)) },
		"named send": func(ctx context.Context, s string) error { return nodetest.Err(teller.Send(ctx, s, "m", s)) },
		"no effect":  func(ctx context.Context, s string) error { return nodetest.Err(durable.Call(ctx, "pay", pure, s)) },
	}
	wire := durable.Effect(app, "wire:x", func(_ context.Context, text string) (int, error) { return paid.Write([]byte(text)) }, nil)
	payBy["send"] = func(ctx context.Context, s string) error { return nodetest.Err(teller.Send(ctx, "till", "m", s)) }
	payBy["sequence"] = func(ctx context.Context, s string) error {
		return errors.Join(payBy["step"](ctx, s), payBy["step"](ctx, s+"2"))
	}
	payBy["concurrent"] = func(ctx context.Context, s string) error {
		wired := make(chan error, 1)
		go func() { wired <- nodetest.Err(durable.Call(ctx, "wire", wire, "fee")) }()
		return errors.Join(payBy["step"](ctx, "fee"), <-wired)
	}
	payBy["child, then step"] = func(ctx context.Context, s string) error {
		return errors.Join(nodetest.Err(durable.Call(ctx, "quote-"+s, pure, s)), payBy["step"](ctx, s))
	}
	payBy["renamed, same input"] = func(ctx context.Context, s string) error {
		return nodetest.Err(durable.Call(ctx, "pay-"+s, pay, "fee"))
	}
	payBy["skipped step"] = func(ctx context.Context, s string) error {
		if s != "a" {
			return nil
		}
		return payBy["step"](ctx, s)
	}
	payBy["caught"] = func(ctx context.Context, s string) error {
		if payBy["named step"](ctx, s) == nil {
			return nil
		}
		return nodetest.Err(durable.Call(ctx, "fallback", wire, "fallback"))
	}
	for name, other := range map[string]*durable.Declared[string, int]{"other capability": wire, "child in place of it": child} {
		payBy[name] = func(ctx context.Context, s string) error {
			if s == restartedPayment {
				return nodetest.Err(durable.Call(ctx, "pay", other, s))
			}
			return payBy["step"](ctx, s)
		}
	}
	addLatePayments(payBy)
	return payBy
}

// addLatePayments adds the routes on which a restarted run pays once more, after it has reached its earlier payment.
func addLatePayments(payBy map[string]func(context.Context, string) error) {
	for _, kind := range []string{"step", "send"} {
		payBy[kind+", then new "+kind] = func(ctx context.Context, s string) error {
			if err := payBy[kind](ctx, s); err != nil || s != restartedPayment {
				return err
			}
			return payBy["named "+kind](ctx, "late")
		}
	}
}

// biller appends each message to its state, and pays the result. The first run fails after its payment.
func biller(app *durable.App, route string, paid *events) *durable.Declared[string, string] {
	payBy := declarePayments(app, paid)
	var failed atomic.Bool
	return durable.Keyed(app, "bill:x", func(ctx context.Context, state string) (string, error) {
		text, err := durable.Signal[string](ctx, "m")
		if err != nil {
			return "", err
		}
		if err := payBy[route](ctx, state+text); err != nil {
			return "", err
		}
		if err := replay(ctx); err != nil {
			return "", err
		}
		if !failed.Swap(true) {
			return "", client.Permanent(errDown)
		}
		return state + text, nil
	})
}

func TestKeyedRetryAfterAnEffectNeedsAChoice(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	for route, want := range paymentRoutes {
		t.Run(route, func(t *testing.T) {
			nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
				ctx := t.Context()
				p := newProgram(c)
				var paid events
				task := biller(p.App, route, &paid)
				p.start("")
				first, err := task.Send(ctx, "ann", "m", "a")
				must(t, err)
				run, err := first.Run(ctx)
				must(t, err)
				c.AwaitState(run.ID, "failed")
				exchange := func(text string) (string, error) {
					m, err := task.Send(ctx, "ann", "m", text)
					must(t, err)
					return m.Result(ctx)
				}
				time.Sleep(time.Minute) // virtual; the payments of sends and submissions keep their order
				expectText(t, "the second reply", "b")(exchange("b"))
				time.Sleep(time.Minute) // virtual, as above

				if want.stop != "refused" {
					must(t, run.Retry(ctx, ""))
				}
				if want.stop == "failed" {
					_, err := run.Result(ctx)
					expectRepeatError(t, err)
					paid.expect(t, "a, b")
				}
				if want.stop != "" {
					bulk, err := c.Admin.Bulk(ctx, api.TaskFilter{DeadLetters: true}, api.BulkRequest{Verb: api.BulkRetry}, nil)
					must(t, err)
					if len(bulk.Skipped) != 1 || bulk.Skipped[0].Code != "retry_needs_choice" || !strings.Contains(bulk.Skipped[0].Hint, run.ID+" --force") {
						t.Fatalf("the bulk retry has skipped %+v, want the run with retry_needs_choice and its remedy", bulk.Skipped)
					}
					expectAdvice(c, run.ID, run.ID+" --force")
					c.ExpectCode("retry_needs_choice", run.Retry(ctx, ""))
					c.ExpectCode("retry_needs_choice", run.Retry(ctx, "m#1"))
					must(t, run.ForceRetry(ctx))
				}
				must(t, nodetest.Err(run.Result(ctx)))
				time.Sleep(time.Minute) // virtual; a repeated send would have been paid by then
				paid.expect(t, want.paid)
				expectText(t, "the next reply", want.state+"c")(exchange("c"))
			})
		})
	}
}

func TestKeyedRetryAfterAnEffectNeedsAChoiceInRunner(t *testing.T) {
	for route, want := range paymentRoutes {
		t.Run(route, func(t *testing.T) {
			app, err := durable.New(durable.Config{})
			must(t, err)
			var paid events
			ann := durabletest.NewKey(t.Context(), biller(app, route, &paid), "ann", "")
			ann.Send("m", "a")
			ann.Send("m", "b")
			_, _ = ann.State() // the error is the first run's
			err = ann.RunOf(0).Retry("")
			if want.stop == "failed" {
				must(t, err)
				_, err = ann.State()
				expectRepeatError(t, err)
				paid.expect(t, "a, b")
				err = ann.RunOf(0).Retry("")
			}
			if want.stop != "" {
				if !strings.Contains(fmt.Sprint(err), "retry_needs_choice") {
					t.Fatalf("the retry returned %v, want retry_needs_choice", err)
				}
				err = ann.RunOf(0).ForceRetry()
			}
			must(t, err)
			expectText(t, "the state", want.state)(ann.State())
			paid.expect(t, want.paid)
		})
	}
}

func expectRepeatError(t *testing.T, err error) {
	t.Helper()
	for _, part := range []string{"retry_needs_choice: ", "its new step", "its earlier step", "a payment is made again"} {
		if !strings.Contains(fmt.Sprint(err), part) {
			t.Fatalf("the restarted run ended with %v, want an error with %q", err, part)
		}
	}
}
