//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestReplayedSubmissionOfAnEvictedTask(t *testing.T) {
	const retention = time.Minute
	cases := []struct {
		name                 string
		sleep                time.Duration
		many, signals, reads bool
		wantRuns             int32
	}{
		{name: "evicted", sleep: 5 * retention, reads: true, wantRuns: 2},
		{name: "many", sleep: 5 * retention, many: true, reads: true, wantRuns: 2},
		{name: "signalled", sleep: 5 * retention, signals: true, reads: true, wantRuns: 2},
		{name: "retained", sleep: retention / 2, reads: true, wantRuns: 1},
		{name: "unread", sleep: 5 * retention, signals: true, wantRuns: 1},
	}
	options := nodetest.Options{Nodes: 1, Config: func(cfg *node.Config) { cfg.TaskRetention = retention }}
	for _, x := range cases {
		t.Run(x.name, func(t *testing.T) {
			nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
				p := newProgram(c)
				var runs atomic.Int32
				other := durable.Task(p.App, "other:x", func(ctx context.Context, in string) (_ string, err error) {
					if x.signals {
						if in, err = durable.Signal[string](ctx, "value"); err != nil {
							return "", err
						}
					}
					runs.Add(1)
					return in, nil
				})
				flow := p.job(func(ctx context.Context) (result any, err error) {
					var s durable.Submission[string]
					if x.many {
						s = other.SubmitMany(ctx, []string{"x"})[0]
					} else {
						s.Handle, s.Err = other.Submit(ctx, "x")
					}
					if s.Err == nil && x.signals {
						s.Err = s.Handle.Signal(ctx, "value", "x")
					}
					if s.Err == nil && x.reads {
						result, s.Err = s.Handle.Result(ctx)
					}
					if s.Err != nil {
						return nil, s.Err
					}
					return result, durable.Sleep(ctx, "pause", x.sleep)
				})
				p.start("")
				ctx, cancel := context.WithTimeout(t.Context(), x.sleep+retention)
				defer cancel()
				result, err := flow.Handle(c.Submit(job)).Result(ctx)
				c.Advance(time.Second) // in which another submission would run
				if err != nil || x.reads && result != "x" || runs.Load() != x.wantRuns {
					t.Errorf("got %v and %v after %d runs, want %d runs", result, err, runs.Load(), x.wantRuns)
				}
			})
		})
	}
}

func TestMapWaitsOnlyForCallsThroughTheProxy(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	off := options(durable.OutageWait(0))
	for i, x := range []struct {
		caller      string
		task, items []durable.Option
		wantMinutes int
	}{
		{caller: "item", wantMinutes: 30},
		{caller: "item", items: options(durable.Timeout(time.Minute)), wantMinutes: 30},
		{caller: "handler", wantMinutes: 30},
		{caller: "another step"},
		{caller: "item", items: options(durable.Retries(2))},
		{caller: "item", items: off},
		{caller: "item", task: off},
	} {
		proxyIn := func(place string) anyHandler {
			return func(ctx context.Context) (any, error) {
				if place != x.caller {
					return nil, nil
				}
				return nil, nodetest.Err(durable.Proxy(ctx, "model"))
			}
		}
		w := &world{name: "map", app: quietApp(t, durable.Config{}, nil)}
		ask := func(ctx context.Context) (any, error) {
			item := durable.Func(withoutInput(sequence(proxyIn("item"), w.overloaded(lasting))))
			return nil, nodetest.Err(durable.Map(ctx, "ask", item, []any{"a"}, x.items...))
		}
		run := durabletest.New(t.Context(), w.task("main", sequence(proxyIn("handler"), step("plan", proxyIn("another step")), ask), x.task...), nil)
		w.elapsed = run.Elapsed
		must(t, nodetest.Err(run.Result()))
		if got := int(run.Elapsed().Round(time.Minute).Minutes()); got != x.wantMinutes {
			t.Errorf("case %d: the map waited for %d minutes, want %d", i, got, x.wantMinutes)
		}
	}
}

func TestResumedChildGoesOnNumberingItsAttempts(t *testing.T) {
	w := &world{name: "resumed", app: quietApp(t, durable.Config{}, nil)}
	var attempts []int
	child := w.task("child", func(ctx context.Context) (any, error) {
		attempts = append(attempts, durable.Current(ctx).Number)
		if len(attempts) < 6 {
			return nil, errRefused
		}
		return nil, nil
	})
	must(t, nodetest.Err(durabletest.New(t.Context(), w.task("main", call("child", child)), nil).Result()))
	if got, want := fmt.Sprint(attempts), "[1 2 3 4 5 6]"; got != want {
		t.Errorf("got the attempts %s, want %s", got, want)
	}
}

func TestRunnerMakesAsManyCallsAsACluster(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	programs := map[string]func(*world) anyHandler{
		"child": func(w *world) anyHandler {
			return orSmall(call("child", w.task("child", step("call", w.down(lasting)))))
		},
		"verifier": func(w *world) anyHandler {
			verify := func(ctx context.Context, _ any) (any, bool, error) {
				return nil, false, nodetest.Err(w.down(lasting)(ctx))
			}
			return call("pay", durable.Effect(w.app, "pay:x", withoutInput(w.bug()), verify), durable.Key("order"))
		},
	}
	for name, build := range programs {
		t.Run(name, func(t *testing.T) {
			inRunner := &world{name: name, app: quietApp(t, durable.Config{}, nil)}
			run := durabletest.New(t.Context(), inRunner.task("main", build(inRunner)), nil)
			inRunner.elapsed = run.Elapsed
			_, _ = run.Result() // an effect stays unknown
			nodetest.Run(t, oneNode, func(t *testing.T, c *nodetest.Cluster) {
				p := newProgram(c)
				w := &world{name: name, app: p.App, elapsed: func() time.Duration { return 0 }}
				p.job(build(w))
				p.start("")
				c.Submit(job)
				c.Advance(40 * time.Minute)
				if got, want := inRunner.callCount(), w.callCount(); got != want {
					t.Errorf("got %d calls in the runner, want %d as on a cluster", got, want)
				}
			})
		})
	}
}
