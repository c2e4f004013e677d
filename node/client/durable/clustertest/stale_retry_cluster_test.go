//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// appender appends a message to its state in a step, and pays the result. It fails after its first payment.
func appender(app *durable.App, paid *events) *durable.Declared[string, string] {
	var failed atomic.Bool
	pay := durable.Effect(app, "pay:x", func(_ context.Context, text string) (int, error) { return paid.Write([]byte(text)) }, nil)
	return durable.Keyed(app, "append:x", func(ctx context.Context, state string) (string, error) {
		text, err := durable.Signal[string](ctx, "m")
		if err != nil {
			return "", err
		}
		state, _ = durable.Step(ctx, "calc", func(_ context.Context, s string) (string, error) { return s, nil }, state+text)
		if _, err := durable.Call(ctx, "pay", pay, state); err != nil {
			return "", err
		}
		if !failed.Swap(true) {
			return "", client.Permanent(errDown)
		}
		return state, replay(ctx)
	})
}

func TestKeyedRetryUsesTheNewerState(t *testing.T) {
	for _, queued := range []bool{false, true} {
		nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
			ctx := t.Context()
			p := newProgram(c)
			var paid events
			task := appender(p.App, &paid)
			p.start("")
			first, err := task.Send(ctx, "ann", "m", "a")
			must(t, err)
			run, err := first.Run(ctx)
			must(t, err)
			c.AwaitState(run.ID, "failed")
			second, err := task.Send(ctx, "ann", "m", "b")
			must(t, err)
			if !queued {
				must(t, nodetest.Err(second.Result(ctx)))
			}
			must(t, run.Retry(ctx, ""))
			c.AwaitState(run.ID, "completed")
			expectText(t, "the state", "ba")(task.KeyHandle("ann").State(ctx))
			paid.expect(t, "a, b")
		})
	}
}

func TestKeyedRetryUsesTheNewerStateInRunner(t *testing.T) {
	app, err := durable.New(durable.Config{})
	must(t, err)
	var paid events
	ann := durabletest.NewKey(t.Context(), appender(app, &paid), "ann", "")
	ann.Send("m", "a")
	ann.Send("m", "b")
	state, _ := ann.State() // the error is the first run's
	expectText(t, "the state before the retry", "b")(state, nil)
	must(t, ann.RunOf(0).Retry(""))
	expectText(t, "the state", "ba")(ann.State())
	paid.expect(t, "a, b")
}

func TestLockThatWasLostMakesARetryAsk(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		p := newProgram(c)
		var n atomic.Int32
		var failed atomic.Bool
		p.job(func(ctx context.Context) (any, error) {
			_, _ = durable.Do(ctx, "before", func(context.Context) (int, error) { return 0, nil })
			return nil, locked(ctx, "x", func() error {
				old, _ := durable.Do(ctx, "read", func(context.Context) (int32, error) { return n.Load(), nil }, durable.Identity(nil))
				if err := replay(ctx); err != nil {
					return err
				}
				if !failed.Swap(true) {
					return client.Permanent(errDown)
				}
				n.Store(old + 1)
				return nil
			})
		})
		p.start("")
		id := c.Submit(job)
		c.AwaitState(id, "failed")
		c.AwaitState(c.Submit(job), "completed")
		_, err := c.Admin.Retry(t.Context(), id)
		c.ExpectCode("retry_needs_choice", err)
		if !strings.Contains(fmt.Sprint(err), `step "read"`) {
			t.Fatalf("the refusal is %v, want it to name the step read", err)
		}
		must(t, nodetest.Err(c.Admin.RetryFrom(t.Context(), id, "read")))
		c.AwaitState(id, "completed")
		expectText(t, "the counter", "2")(fmt.Sprint(n.Load()), nil)
	})
}
