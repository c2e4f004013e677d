//go:build integration

package clustertest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// journal is a resource that accepts only the highest epoch of its lock.
type journal struct {
	t *testing.T
	events

	fenceMu sync.Mutex
	fence   uint64
}

func (j *journal) write(ctx context.Context, epoch uint64, entry string) error {
	return nodetest.Err(durable.Do(ctx, entry, func(ctx context.Context) (string, error) {
		j.fenceMu.Lock()
		defer j.fenceMu.Unlock()
		if epoch < j.fence {
			j.t.Errorf("%s was written with epoch %d after epoch %d", entry, epoch, j.fence)
		}
		j.fence = epoch
		return j.record(ctx, entry)
	}, durable.Identity(nil)))
}

// block writes "name(" and ")name" around use, under the lock x.
func (j *journal) block(ctx context.Context, name string, use func() error) error {
	return durable.Current(ctx).Reserve(ctx, api.NewReservation{Name: "x"}, func(r api.Reservation) error {
		if err := j.write(ctx, r.Epoch, name+"("); err != nil {
			return err
		}
		if err := use(); err != nil {
			return err
		}
		return j.write(ctx, r.Epoch, ")"+name)
	})
}

// family declares children that use a journal.
type family struct {
	*journal
	leaf, lender, relay, nested, slow, effect *durable.Declared[string, any]
}

func pause(ctx context.Context) error { return durable.Sleep(ctx, "pause", 10*time.Second) }

func callChild(ctx context.Context, name string, task *durable.Declared[string, any], options ...durable.Option) error {
	return nodetest.Err(durable.Call(ctx, name, task, "c", options...))
}

func newFamily(t *testing.T, app *durable.App) *family {
	f := &family{journal: &journal{t: t}}
	f.leaf = durable.Task(app, "leaf:x", func(ctx context.Context, name string) (any, error) {
		return nil, f.block(ctx, name, func() error { return pause(ctx) })
	})
	f.lender = durable.Task(app, "lender:x", func(ctx context.Context, _ string) (any, error) {
		return nil, f.block(ctx, "m", func() error { return callChild(ctx, "leaf", f.leaf) })
	})
	f.relay = durable.Task(app, "relay:x", func(ctx context.Context, _ string) (any, error) { return nil, callChild(ctx, "leaf", f.leaf) })
	f.nested = durable.Task(app, "nested:x", func(ctx context.Context, name string) (any, error) {
		return nil, f.block(ctx, name, func() error { return locked(ctx, "y", func() error { return pause(ctx) }) })
	})
	f.slow = durable.Task(app, "slow:x", func(ctx context.Context, _ string) (any, error) { return nil, pause(ctx) })
	f.effect = durable.Effect(app, "effect:x", func(ctx context.Context, _ string) (any, error) {
		return nil, locked(ctx, "x", func() error { return nodetest.Err(f.record(ctx, "effect")) })
	}, nil)
	return f
}

func together(branches ...func() error) error {
	errs := make([]error, len(branches))
	var wg sync.WaitGroup
	for i, branch := range branches {
		wg.Go(func() { errs[i] = branch() })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// lendingCases are the contents of a parent's block, with the journal entries that they make.
var lendingCases = map[string]struct {
	use  func(context.Context, *family) error
	want string
}{
	"a child":      {func(ctx context.Context, f *family) error { return callChild(ctx, "a", f.leaf) }, "c( )c"},
	"a grandchild": {func(ctx context.Context, f *family) error { return callChild(ctx, "a", f.relay) }, "c( )c"},
	"two lenders":  {func(ctx context.Context, f *family) error { return callChild(ctx, "a", f.lender) }, "m( c( )c )m"},
	"an effect":    {func(ctx context.Context, f *family) error { return callChild(ctx, "a", f.effect, durable.Key("k")) }, "effect"},
	"a map": {func(ctx context.Context, f *family) error {
		return nodetest.Err(durable.Map(ctx, "all", f.leaf, []string{"c", "c", "c"}))
	}, "c( )c c( )c c( )c"},
	"concurrent calls with two locks": {func(ctx context.Context, f *family) error {
		return locked(ctx, "y", func() error {
			return together(func() error { return callChild(ctx, "a", f.nested) }, func() error { return callChild(ctx, "b", f.nested) })
		})
	}, "c( )c c( )c"},
	"a slow sibling": {func(ctx context.Context, f *family) error {
		return together(func() error { return callChild(ctx, "a", f.leaf) }, func() error { return callChild(ctx, "b", f.slow) })
	}, "c( )c"},
}

func (f *family) expect(t *testing.T, entries string) {
	t.Helper()
	f.events.expect(t, strings.ReplaceAll(entries, " ", ", "))
}

func submitOutsider(c *nodetest.Cluster) string {
	id := c.Submit(api.TaskSpec{Action: "leaf", Target: "x", Input: []byte(`"o"`)})
	awaitWhy(c, id, `waits for reservation "x"`)
	return id
}

func TestChildBorrowsTheLockOfItsWaitingAncestor(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	for name, x := range lendingCases {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Nodes: 3, Shards: 4, Latency: 2 * time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
				p := newProgram(c)
				f := newFamily(t, p.App)
				p.job(func(ctx context.Context) (any, error) {
					return nil, f.block(ctx, "p", func() error {
						if err := pause(ctx); err != nil { // for the outsider to join the queue
							return err
						}
						return x.use(ctx, f)
					})
				})
				p.start("")
				parent := c.Submit(job)
				awaitSuspension(c, parent)
				outsider := submitOutsider(c)
				c.Advance(time.Minute)
				c.AwaitState(parent, "completed")
				c.AwaitState(outsider, "completed")
				f.expect(t, "p( "+x.want+" )p o( )o")
			})
		})
	}
}

func TestRunnerLendsALock(t *testing.T) {
	for name, x := range lendingCases {
		t.Run(name, func(t *testing.T) {
			app, err := durable.New(durable.Config{})
			must(t, err)
			f := newFamily(t, app)
			parent := durable.Task(app, "job:x", func(ctx context.Context, _ any) (any, error) {
				return nil, f.block(ctx, "p", func() error { return x.use(ctx, f) })
			})
			must(t, nodetest.Err(durabletest.New(t.Context(), parent, nil).Result()))
			f.expect(t, "p( "+x.want+" )p")
		})
	}
}

func TestLockIsNotLentWhileItsHolderCanContinue(t *testing.T) {
	for name, handler := range map[string]func(context.Context, *family) error{
		"a started child": func(ctx context.Context, f *family) error {
			err := f.block(ctx, "p", func() error { return errors.Join(durable.Start(ctx, "a", f.leaf, "c"), pause(ctx)) })
			return errors.Join(err, durable.Sleep(ctx, "end", 30*time.Second))
		},
		"a child of another branch": func(ctx context.Context, f *family) error {
			return together(
				func() error { return f.block(ctx, "p", func() error { return callChild(ctx, "b", f.slow) }) },
				func() error {
					return errors.Join(durable.Sleep(ctx, "later", 2*time.Second), callChild(ctx, "a", f.leaf))
				})
		},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
				p := newProgram(c)
				f := newFamily(t, p.App)
				p.job(func(ctx context.Context) (any, error) { return nil, handler(ctx, f) })
				p.start("")
				parent := c.Submit(job)
				c.Advance(time.Minute)
				c.AwaitState(parent, "completed")
				f.expect(t, "p( )p c( )c")
			})
		})
	}
}

func TestDetachedChildDoesNotBorrow(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		p := newProgram(c)
		f := newFamily(t, p.App)
		p.job(func(ctx context.Context) (any, error) {
			return nil, f.block(ctx, "p", func() error { return callChild(ctx, "a", f.leaf, durable.Detached()) })
		})
		p.start("")
		parent := c.Submit(job)
		awaitSuspension(c, parent)
		c.Submit(api.TaskSpec{Action: "leaf", Target: "x", Input: []byte(`"o"`), ParentTaskID: parent})
		c.Advance(30 * time.Second)
		awaitWhy(c, parent, "circular wait")
		f.expect(t, "p(")
	})
}

func TestLoanEndsWithACancelledParent(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		p := newProgram(c)
		f := newFamily(t, p.App)
		p.job(func(ctx context.Context) (any, error) {
			return nil, f.block(ctx, "p", func() error { return callChild(ctx, "a", f.leaf) })
		})
		p.start("")
		parent := c.Submit(job)
		var lent api.Reservation
		c.Eventually("the loan", func() error {
			page, err := c.Admin.Reservations(t.Context(), api.ReservationFilter{TaskID: parent, State: api.ReservationWaiting})
			if len(page.Reservations) == 0 || f.String() != "p(, c(" {
				return fmt.Errorf("the journal has %q: %v", f, err)
			}
			lent = page.Reservations[0]
			return nil
		})
		if err := c.Admin.Release(t.Context(), lent.ReservationID, ""); err == nil || !strings.Contains(err.Error(), "is lent") {
			t.Errorf("the release of a lent reservation: got %v, want a rejection", err)
		}
		outsider := submitOutsider(c)
		must(t, nodetest.Err(c.Admin.Cancel(t.Context(), parent, "")))
		c.AwaitState(outsider, "completed")
		f.expect(t, "p( c( o( )o")
	})
}

type statusError struct{ Response *http.Response }

func (e *statusError) Error() string { return e.Response.Status }

// outageFamily declares a parent with a fallback, whose child meets an outage inside or after its block.
func outageFamily(t *testing.T, app *durable.App, inside bool, isDown func(context.Context) bool) (*family, *durable.Declared[any, any]) {
	f := newFamily(t, app)
	ship := func(ctx context.Context) error {
		return nodetest.Err(durable.Do(ctx, "ship", func(ctx context.Context) (any, error) {
			if isDown(ctx) {
				return nil, &statusError{&http.Response{StatusCode: http.StatusServiceUnavailable, Status: "503", Body: io.NopCloser(http.NoBody)}}
			}
			return nil, nil
		}))
	}
	child := durable.Task(app, "ship:x", func(ctx context.Context, name string) (any, error) {
		if inside {
			return nil, f.block(ctx, name, func() error { return ship(ctx) })
		}
		if err := f.block(ctx, name, func() error { return nil }); err != nil {
			return nil, err
		}
		return nil, ship(ctx)
	})
	return f, durable.Task(app, "job:x", func(ctx context.Context, _ any) (any, error) {
		err := callChild(ctx, "a", child)
		if _, failed := errors.AsType[*durable.StepError](err); failed {
			return "fallback", nil
		}
		return "shipped", err
	})
}

func TestChildKeepsItsLockInAnOutage(t *testing.T) {
	isDown := func(ctx context.Context) bool { return durable.Current(ctx).Number <= 5 }
	for inside, want := range map[bool]string{true: "shipped", false: "fallback"} {
		nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
			p := newProgram(c)
			f, _ := outageFamily(t, p.App, inside, isDown)
			p.start("")
			parent := c.Submit(job)
			awaitSuspension(c, parent)
			outsider := c.Submit(api.TaskSpec{Action: "leaf", Target: "x", Input: []byte(`"o"`)})
			c.Advance(time.Minute)
			c.AwaitState(parent, "completed")
			c.AwaitState(outsider, "completed")
			if got := string(c.Task(parent).Result); got != `"`+want+`"` {
				t.Errorf("inside %v: got %s, want %s", inside, got, want)
			}
			f.expect(t, "c( )c o( )o")
		})
		app, err := durable.New(durable.Config{})
		must(t, err)
		_, parent := outageFamily(t, app, inside, isDown)
		if got, err := durabletest.New(t.Context(), parent, nil).Result(); got != want {
			t.Errorf("inside %v, in the test runner: got %v, %v, want %s", inside, got, err, want)
		}
	}
}
