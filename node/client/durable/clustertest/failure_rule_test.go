//go:build integration

package clustertest_test

// Runs the programs of failure_programs_test.go on a cluster in virtual time, and in the test runner.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
	"github.com/quorate/quorate/node/internal/nodetest"
)

type (
	anyHandler = func(context.Context) (any, error)
	anyTask    = *durable.Declared[any, any]
)

// failureProgram is an ordinary program that meets a fault.
type failureProgram struct {
	name    string
	want    string // its result as JSON, or its final state
	within  int    // seconds
	notes   string // what it must have noted
	options []durable.Option
	config  durable.Config
	only    string                     // "cluster" or "runner"
	build   func(*world) anyHandler    // declares its children
	observe func(*world, string) error // if set, runs on the cluster beside the task with this ID
}

// world is the services that one program calls. Its fault begins with the first call.
type world struct {
	name    string
	app     *durable.App
	elapsed func() time.Duration

	mu    sync.Mutex
	began time.Duration
	calls int
	notes []string
}

const lasting = 1 << 30 // seconds

var errRefused = &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}

func httpError(status, reset int) error {
	header := http.Header{}
	if reset > 0 {
		header.Set("Retry-After", strconv.Itoa(reset))
	}
	return client.CheckResponse(&http.Response{StatusCode: status, Header: header, Body: http.NoBody})
}

// age counts a call, and returns the time since the first.
func (w *world) age() time.Duration {
	now := w.elapsed()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.calls++
	if w.calls == 1 {
		w.began = now
	}
	return now - w.began
}

// fails returns a function that returns err for that many seconds, and then "ok".
func (w *world) fails(seconds int, err error) anyHandler {
	return func(context.Context) (any, error) {
		if w.age() < time.Duration(seconds)*time.Second {
			return nil, err
		}
		return "ok", nil
	}
}

func (w *world) down(seconds int) anyHandler       { return w.fails(seconds, errRefused) }
func (w *world) overloaded(seconds int) anyHandler { return w.fails(seconds, httpError(503, 0)) }
func (w *world) limited(seconds, reset int) anyHandler {
	return w.fails(seconds, httpError(429, reset))
}
func (w *world) bug() anyHandler { return w.fails(lasting, errors.New("a bug")) }

func (w *world) note(text string) anyHandler {
	return func(context.Context) (any, error) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.notes = append(w.notes, text)
		return text, nil
	}
}

func (w *world) noted() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return strings.Join(w.notes, " ")
}

func (w *world) callCount() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.calls
}

func withoutInput(h anyHandler) func(context.Context, any) (any, error) {
	return func(ctx context.Context, _ any) (any, error) { return h(ctx) }
}

func (w *world) task(target string, h anyHandler, options ...durable.Option) anyTask {
	return durable.Task(w.app, w.name+":"+target, withoutInput(h), options...)
}

// effect declares a payment that is not done if h fails.
func (w *world) effect(h anyHandler, options ...durable.Option) anyTask {
	return durable.Effect(w.app, w.name+":pay", func(ctx context.Context, _ any) (any, error) {
		if _, err := h(ctx); err != nil {
			return nil, client.NotDone(err)
		}
		return w.note("paid")(ctx)
	}, nil, options...)
}

func (p *failureProgram) check(t *testing.T, w *world, result any, err error, took time.Duration) {
	encoded, _ := json.Marshal(result) // it was decoded from JSON
	got := string(encoded)
	if failed, ok := errors.AsType[*durable.FailedError](err); ok {
		got = failed.State
	}
	if got != p.want || w.noted() != p.notes || took > time.Duration(p.within)*time.Second {
		t.Errorf("%s: got %.200s with the notes %q after %v (%v), want %.200s with %q within %d s", p.name, got, w.noted(), took, err, p.want, p.notes, p.within)
	}
}

func quietApp(t *testing.T, cfg durable.Config, c *client.Client) *durable.App {
	cfg.Client = c
	cfg.Logger = slog.New(slog.NewTextHandler(io.Discard, nil))
	app, err := durable.New(cfg)
	must(t, err)
	return app
}

func TestFailureRuleInTheRunner(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	for _, p := range failurePrograms() {
		if p.only == "cluster" {
			continue
		}
		t.Run(p.name, func(t *testing.T) {
			w := &world{name: p.name, app: quietApp(t, p.config, nil)}
			run := durabletest.New(t.Context(), w.task("main", p.build(w), p.options...), nil)
			w.elapsed = run.Elapsed
			result, err := run.Result()
			p.check(t, w, result, err, run.Elapsed())
		})
	}
}

// All programs run at once, because a cluster's idle time is what costs.
func TestFailureRuleOnACluster(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		_, err := c.Admin.PutFleet(t.Context(), api.Fleet{FleetID: "default", AutoApprove: []string{"*:*"}})
		must(t, err)
		began := time.Now()
		var running sync.WaitGroup
		for _, p := range slices.DeleteFunc(failurePrograms(), func(p failureProgram) bool { return p.only == "runner" }) {
			w := &world{name: p.name, app: quietApp(t, p.config, c.Admin), elapsed: func() time.Duration { return time.Since(began) }}
			main := w.task("main", p.build(w), p.options...)
			running.Go(func() { p.runOnCluster(t, w, main) })
		}
		running.Wait()
	})
}

func (p *failureProgram) runOnCluster(t *testing.T, w *world, main anyTask) {
	const lateNotes = 2 * time.Second // of the tasks that the handler has submitted
	ctx, stop := context.WithTimeout(t.Context(), time.Duration(p.within)*time.Second+2*lateNotes)
	var background sync.WaitGroup
	defer background.Wait()
	defer stop()
	background.Go(func() {
		if err := w.app.Run(ctx, durable.RunConfig{Drain: -1}); err != nil {
			t.Errorf("%s: the worker has failed: %v", p.name, err)
		}
	})
	time.Sleep(time.Second) // virtual time: it passes only once the worker has declared its options and is idle
	began := time.Now()
	h, err := main.Submit(ctx, nil)
	if err != nil {
		t.Errorf("%s: %v", p.name, err)
		return
	}
	if p.observe != nil {
		background.Go(func() {
			if err := p.observe(w, h.ID); err != nil {
				t.Errorf("%s: %v", p.name, err)
			}
		})
	}
	result, err := h.Result(ctx)
	took := time.Since(began)
	time.Sleep(lateNotes) // virtual time, in which a repeated submission would show
	p.check(t, w, result, err, took)
}

// approveOnce approves the first effect of a task.
func approveOnce(w *world, id string) error {
	time.Sleep(2 * time.Second) // virtual time, in which the effect is created
	ctx, c := context.Background(), w.app.Client()
	steps, err := c.AllSteps(ctx, id)
	if err != nil || len(steps) != 1 {
		return fmt.Errorf("got the steps %+v and %v, want the effect", steps, err)
	}
	return nodetest.Err(c.Approve(ctx, steps[0].TaskID, api.Judgement{By: "ann"}))
}

// holdsNoSlot checks that a task which has waited for some seconds is suspended.
func holdsNoSlot(w *world, id string) error {
	time.Sleep(10 * time.Second) // virtual time
	for range 3 {                // it may be making a try
		if task, err := w.app.Client().Task(context.Background(), id, 0); err != nil || task.Suspended {
			return err
		}
		time.Sleep(time.Second) // virtual time
	}
	return errors.New("the task is not suspended during its wait")
}

func TestKeyedMessagesKeepTheirOrderInAnOutage(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		p, began := newProgram(c), time.Now()
		w := &world{elapsed: func() time.Duration { return time.Since(began) }}
		account := durable.Keyed(p.App, "account:x", func(ctx context.Context, state []string) ([]string, error) {
			message, err := durable.Signal[string](ctx, "message")
			if err == nil {
				_, err = durable.Do(ctx, "store", w.down(25))
			}
			return append(state, message), err
		})
		p.start("")
		var last *durable.Message[[]string]
		for _, text := range []string{"open", "deposit", "close"} {
			var err error
			last, err = account.Send(t.Context(), "a", "message", text)
			must(t, err)
		}
		if state, err := last.Result(t.Context()); fmt.Sprint(state) != "[open deposit close]" {
			t.Fatalf("got %v and %v, want all three messages in order", state, err)
		}
	})
}

func TestOutageOfAClientHandler(t *testing.T) {
	for _, transport := range []string{"stream", "framed", "embedded"} {
		t.Run(transport, func(t *testing.T) {
			nodetest.Run(t, oneNode, func(t *testing.T, c *nodetest.Cluster) {
				failures := []error{client.Outage(errDown), errRefused, io.ErrUnexpectedEOF, httpError(503, 0), errRefused}
				cfg := worker("a", func(_ context.Context, task *client.Task) (any, error) {
					if task.Attempt <= len(failures) {
						return nil, failures[task.Attempt-1]
					}
					return "ok", nil
				})
				if transport == "embedded" {
					c.Go(func(ctx context.Context) { _ = c.Nodes[0].Work(ctx, cfg.Manifest, cfg.Handler) })
				} else {
					c.StartWorker(c.Client(client.Config{Lines: transport == "framed"}), cfg)
				}
				task, err := c.Admin.Task(t.Context(), c.Submit(job), time.Minute)
				must(t, err)
				expect(t, task, `"ok"`, 6)
			})
		})
	}
}

func TestFinalOutageAndRetriesAreLogged(t *testing.T) {
	nodetest.Run(t, oneNode, func(t *testing.T, c *nodetest.Cluster) {
		p, began := newProgram(c), time.Now()
		w := &world{elapsed: func() time.Duration { return time.Since(began) }}
		flow := p.job(sequence(orSmall(step("large", w.down(lasting))), step("store", w.down(25))))
		p.start("")
		must(t, nodetest.Err(flow.Handle(c.Submit(job)).Result(t.Context())))
		for _, text := range []string{"set OutageWait", "is being retried"} {
			if n := strings.Count(p.log.String(), text); n != 1 {
				t.Errorf("the log has %q %d times, want once: %s", text, n, &p.log)
			}
		}
	})
}

func TestHandleTakesAKey(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		p := newProgram(c)
		flow := p.job(func(ctx context.Context) (any, error) { return durable.Signal[string](ctx, "go") })
		p.start("")
		for _, key := range []string{"order-1", "order-2"} {
			must(t, nodetest.Err(flow.Submit(t.Context(), nil, durable.Key(key))))
		}
		must(t, flow.Handle("order-1").Signal(t.Context(), "go", "sent"))
		if result, err := flow.Handle("order-1").Result(t.Context()); result != "sent" {
			t.Errorf("got %v and %v, want the signal's value", result, err)
		}
		if state, err := flow.Handle("order-2").Cancel(t.Context(), "test"); state != "cancelled" {
			t.Errorf("got %q and %v, want cancelled", state, err)
		}
		c.ExpectCode("bad_task_id", nodetest.Err(flow.Handle("order-3").Result(t.Context())))
	})
}
