package durabletest_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
)

// A billingApp has a task that returns its customer.
type billingApp struct {
	*durable.App
	leaf *durable.Declared[string, string]
}

// A customerLog collects the customers that handlers have seen, and the codes of rejections.
type customerLog struct {
	mu      sync.Mutex // guards entries
	entries []string
}

func (l *customerLog) add(customer string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e, ok := errors.AsType[*durable.StepError](err); ok {
		customer = e.Code
	} else if e, ok := errors.AsType[*api.Error](err); ok {
		customer = e.Code
	} else if err != nil {
		customer = err.Error()
	}
	l.entries = append(l.entries, customer)
}

func newBillingApp(t *testing.T, runs *customerLog) billingApp {
	app, err := durable.New(durable.Config{Connection: client.Connection{Logger: slog.New(slog.DiscardHandler)}})
	if err != nil {
		t.Fatal(err)
	}
	return billingApp{app, durable.Task(app, "leaf:job", func(ctx context.Context, _ string) (string, error) {
		runs.add(durable.Current(ctx).Customer, nil)
		return durable.Current(ctx).Customer, nil
	})}
}

func (b billingApp) root(handler func(context.Context, *customerLog)) *durable.Declared[any, string] {
	return durable.Task(b.App, "root:job", func(ctx context.Context, _ any) (string, error) {
		var seen customerLog
		handler(ctx, &seen)
		return strings.Join(seen.entries, ","), nil
	})
}

// submit returns the ID of the task.
func (b billingApp) submit(ctx context.Context, options ...durable.Option) (string, error) {
	h, err := b.leaf.Submit(ctx, "", options...)
	if err != nil {
		return "", err
	}
	return h.ID, nil
}

func wantCustomers(t *testing.T, run *durabletest.Run[string], want string) {
	t.Helper()
	if got, err := run.Result(); got != want || err != nil {
		t.Errorf("customers: got %q, %v; want %q", got, err, want)
	}
}

// settle lets the tasks that a handler has submitted run.
func settle(ctx context.Context) {
	_ = durable.Sleep(ctx, "settle", time.Minute) // a suspension ends the attempt whatever the handler returns
}

func (l *customerLog) want(t *testing.T, want string) {
	t.Helper()
	if got := strings.Join(slices.Sorted(slices.Values(l.entries)), ","); got != want {
		t.Errorf("the customers of the tasks that have run: got %q, want %q", got, want)
	}
}

func TestTasksInheritTheCustomer(t *testing.T) {
	var runs customerLog
	app := newBillingApp(t, &runs)
	pay := durable.Effect(app.App, "pay:order", func(context.Context, string) (string, error) { return "", errors.New("timeout") },
		func(ctx context.Context, _ string) (string, bool, error) {
			return durable.Current(ctx).Customer, true, nil
		})
	root := app.root(func(ctx context.Context, seen *customerLog) {
		seen.add(durable.Call(ctx, "call", app.leaf, ""))
		seen.add(durable.Call(ctx, "own", app.leaf, "", durable.Customer("a")))
		seen.add(durable.Call(ctx, "pay", pay, "", durable.Key("k")))
		seen.add(durable.Call(ctx, "other", app.leaf, "", durable.Customer("b")))
		seen.add(app.submit(ctx))
		seen.add(app.submit(ctx, durable.Customer("b")))
		settle(ctx)
	})
	wantCustomers(t, durabletest.New(t.Context(), root, nil, durable.Customer("a")), "a,a,a,customer_differs,task-6,customer_differs")
	runs.want(t, "a,a,a")
}

func TestFanOutOverCustomers(t *testing.T) {
	var runs customerLog
	app := newBillingApp(t, &runs)
	byItem := durable.CustomerBy(func(item string) string { return item })
	root := app.root(func(ctx context.Context, seen *customerLog) {
		outcomes, _ := durable.Map(ctx, "map", app.leaf, []string{"a", "b"}, byItem)
		for _, outcome := range outcomes {
			seen.add(outcome.Value, outcome.Err)
		}
		seen.add(durable.Call(ctx, "first", app.leaf, "", durable.Key("k"), durable.Customer("a")))
		seen.add(durable.Call(ctx, "second", app.leaf, "", durable.Key("k"), durable.Customer("b")))
		app.leaf.SubmitMany(ctx, []string{"c", "d", "c"}, byItem)
		settle(ctx)
	})
	wantCustomers(t, durabletest.New(t.Context(), root, nil), "a,b,a,customer_differs")
	runs.want(t, "a,a,b,c,c,d")
}

func TestKeyKeepsItsFirstCustomer(t *testing.T) {
	var runs customerLog
	app := newBillingApp(t, new(customerLog))
	chat := durable.Keyed(app.App, "chat:user", func(ctx context.Context, seen []string) ([]string, error) {
		_, err := durable.Signal[int](ctx, "message")
		if err == nil {
			_, err = durable.Do(ctx, "note", func(context.Context) (any, error) {
				runs.add(durable.Current(ctx).Customer, nil)
				return nil, nil
			})
		}
		return append(seen, durable.Current(ctx).Customer), err
	})
	root := app.root(func(ctx context.Context, seen *customerLog) {
		for i, options := range [][]durable.Option{nil, {durable.Customer("a")}, nil, {durable.Customer("b")}} {
			_, err := chat.Send(ctx, "k", "message", i, options...)
			seen.add(fmt.Sprint(strings.Contains(fmt.Sprint(err), "customer_differs")), nil)
			settle(ctx)
		}
	})
	wantCustomers(t, durabletest.New(t.Context(), root, nil), "false,false,false,true")
	runs.want(t, ",a,a")
	state, err := durabletest.NewKey(t.Context(), chat, "ann", nil).Customer("c").Send("message", 1).Send("message", 2).State()
	if fmt.Sprint(state) != "[c c]" || err != nil {
		t.Errorf("a key under test: got %v, %v; want [c c]", state, err)
	}
}

func TestUndoTasksHaveTheCustomerOfTheirWork(t *testing.T) {
	var runs customerLog
	app := newBillingApp(t, &runs)
	inner := durable.Task(app.App, "inner:job", func(ctx context.Context, _ any) (any, error) {
		if err := durable.Undo(ctx, "work", app.leaf, ""); err != nil {
			return nil, err
		}
		return nil, client.Permanent(errors.New("declined"))
	})
	root := durable.Task(app.App, "root:job", func(ctx context.Context, _ any) (any, error) {
		if _, err := durable.Call(ctx, "leaf", app.leaf, "", durable.Customer("a"), durable.UndoWith(app.leaf, "undo")); err != nil {
			return nil, err
		}
		return durable.Call(ctx, "inner", inner, nil, durable.Customer("b"))
	})
	if _, err := durabletest.New(t.Context(), root, nil).Result(); err == nil || fmt.Sprint(runs.entries) != "[a b a]" {
		t.Errorf("got the customers %v and the error %v; want [a b a] and a rollback", runs.entries, err)
	}
}

func TestDeployKeepsTheResultsOfCustomers(t *testing.T) {
	a, b := []durable.Option{durable.Customer("a")}, []durable.Option{durable.Customer("b")}
	for name, c := range map[string]struct {
		before, after [][]durable.Option
		want          string
	}{
		"another order":     {[][]durable.Option{a, b}, [][]durable.Option{b, a}, "task-4,b,task-2,a"},
		"an added customer": {[][]durable.Option{nil}, [][]durable.Option{a}, "task-2,"},
	} {
		t.Run(name, func(t *testing.T) {
			var runs customerLog
			declare := func(customers [][]durable.Option) (billingApp, *durable.Declared[any, string]) {
				app := newBillingApp(t, &runs)
				return app, app.root(func(ctx context.Context, seen *customerLog) {
					for _, options := range customers {
						seen.add(app.submit(ctx, options...))
						seen.add(durable.Call(ctx, "call", app.leaf, "", options...))
					}
					_, _ = durable.Signal[any](ctx, "go") // a suspension ends the attempt whatever the handler returns
				})
			}
			_, root := declare(c.before)
			run := durabletest.New(t.Context(), root, nil)
			if _, err := run.Result(); !errors.Is(err, durabletest.ErrWaiting) {
				t.Fatalf("before the deploy: got %v, want a wait", err)
			}
			next, _ := declare(c.after)
			wantCustomers(t, run.Deploy(next.App).Signal("go", nil), c.want)
			if len(runs.entries) != 2*len(c.before) {
				t.Errorf("%d tasks have run, want %d", len(runs.entries), 2*len(c.before))
			}
		})
	}
}

func TestDeployThatAddsTheCustomerRepeatsNoEffect(t *testing.T) {
	var events customerLog
	declare := func(options ...durable.Option) (billingApp, *durable.Declared[any, any]) {
		app := newBillingApp(t, new(customerLog))
		note := func(_ context.Context, event string) (any, error) {
			events.add(event, nil)
			return nil, nil
		}
		pay := durable.Effect(app.App, "pay:order", note, nil)
		void := durable.Task(app.App, "void:order", note)
		return app, durable.Task(app.App, "root:job", func(ctx context.Context, _ any) (any, error) {
			_, first := durable.Call(ctx, "pay", pay, "a", append(options, durable.Key("k"), durable.UndoWith(void, "void a"))...)
			_, second := durable.Call(ctx, "pay", pay, "b", append(options, durable.UndoWith(void, "void b"))...)
			_, mapped := durable.Map(ctx, "map", pay, []string{"c", "c"}, options...)
			_, waited := durable.Signal[any](ctx, "go")
			return nil, cmp.Or(first, second, mapped, waited, client.Permanent(errors.New("declined")))
		})
	}
	_, root := declare()
	run := durabletest.New(t.Context(), root, nil)
	if _, err := run.Result(); !errors.Is(err, durabletest.ErrWaiting) {
		t.Fatalf("before the deploy: got %v, want a wait", err)
	}
	next, _ := declare(durable.Customer("a"))
	_, err := run.Deploy(next.App).Signal("go", nil).Result()
	if got := fmt.Sprint(run.State(), events.entries); got != "rolled_back[a b c c void b void a]" {
		t.Errorf("got %s, %v; want each payment and undo once", got, err)
	}
}

func TestInvalidCustomers(t *testing.T) {
	app := newBillingApp(t, new(customerLog))
	for name, option := range map[string]durable.Option{
		"empty":        durable.Customer(""),
		"too long":     durable.Customer(strings.Repeat("x", api.MaxCustomerBytes+1)),
		"not UTF-8":    durable.Customer("\xff"),
		"derived":      durable.CustomerBy(func(string) string { return "" }),
		"another type": durable.CustomerBy(func(int) string { return "a" }),
	} {
		if _, err := durabletest.New(t.Context(), app.leaf, "", option).Result(); err == nil || !strings.Contains(err.Error(), "the customer is") {
			t.Errorf("%s: got %v, want an error about the customer", name, err)
		}
	}
	defer func() {
		if got := fmt.Sprint(recover()); !strings.Contains(got, "without Cron") {
			t.Errorf("a declaration without a schedule: got the panic %q, want one that names Cron", got)
		}
	}()
	durable.Task(app.App, "other:job", func(context.Context, any) (any, error) { return nil, nil }, durable.Customer("a"))
}
