//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func locked(ctx context.Context, name string, use func() error) error {
	return durable.Current(ctx).Reserve(ctx, api.NewReservation{Name: name}, func(api.Reservation) error { return use() })
}

// increment is suspended between its read and its write, and the first attempt of its task fails there.
func increment(ctx context.Context, n *atomic.Int32) error {
	old, _ := durable.Do(ctx, "read", func(context.Context) (int32, error) { return n.Load(), nil }, durable.Identity(nil))
	if err := replay(ctx); err != nil {
		return err
	}
	if durable.Current(ctx).Number == 1 {
		return io.EOF
	}
	return nodetest.Err(durable.Do(ctx, "write", func(context.Context) (int32, error) { return n.Swap(old + 1), nil }, durable.Identity(nil)))
}

func awaitWhy(c *nodetest.Cluster, id, text string) {
	c.T().Helper()
	c.Eventually("an explanation with "+text, func() error {
		why, err := c.Admin.Why(c.T().Context(), id)
		if !strings.Contains(fmt.Sprint(why), text) {
			return fmt.Errorf("got %v, %v", why, err)
		}
		return nil
	})
}

func TestLocksHoldAcrossWaitsRetriesAndWorkers(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		p := newProgram(c)
		counts := map[rune]*atomic.Int32{'a': {}, 'b': {}, 'l': {}}
		durable.Task(p.App, "visit:x", func(ctx context.Context, order string) (any, error) {
			for _, name := range order {
				if err := locked(ctx, string(name), func() error { return increment(ctx, counts[name]) }); err != nil {
					return nil, err
				}
			}
			return nil, nil
		})
		p.job(func(ctx context.Context) (any, error) { return nil, increment(ctx, counts['l']) }, durable.Limit{Running: 1, Unfinished: true})
		stop := p.start("")
		var ids []string
		for _, order := range []string{`"aba"`, `"bab"`} {
			ids = append(ids, c.Submit(api.TaskSpec{Action: "visit", Target: "x", Input: []byte(order)}), c.Submit(job))
		}
		awaitSuspension(c, ids[0])
		stop()
		p.start("")
		for _, id := range ids {
			c.AwaitState(id, "completed")
		}
		if got := fmt.Sprint(counts['a'].Load(), counts['b'].Load(), counts['l'].Load()); got != "3 3 2" {
			t.Fatalf("the counters are %s, want 3 3 2", got)
		}
	})
}

func TestLockCycleIsExplainedAndEndsWithItsTask(t *testing.T) {
	for lock, options := range map[string][]durable.Option{`reservation "x"`: nil, "limit job:x": {durable.Limit{Running: 1, Unfinished: true}}} {
		nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
			p := newProgram(c)
			var self *durable.Declared[bool, any]
			self = durable.Task(p.App, "job:x", func(ctx context.Context, calls bool) (any, error) {
				return nil, locked(ctx, "x", func() error {
					if !calls {
						return nil
					}
					return nodetest.Err(durable.Call(ctx, "child", self, false))
				})
			}, options...)
			p.start("")
			parent := c.Submit(api.TaskSpec{Action: "job", Target: "x", Input: []byte("true")})
			awaitWhy(c, parent, "circular wait: this task waits for its child")
			other := c.Submit(api.TaskSpec{Action: "job", Target: "x", Input: []byte("false")})
			awaitWhy(c, other, lock+", held by task "+parent)
			must(t, nodetest.Err(c.Admin.Cancel(t.Context(), parent, "")))
			c.AwaitState(other, "completed")
		})
	}
}

func TestLockEndsWithAContinuationOrAHandledError(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		p := newProgram(c)
		child := durable.Task(p.App, "child:x", func(ctx context.Context, name string) (any, error) {
			return nil, locked(ctx, name, func() error { return nil })
		})
		durable.Task(p.App, "job:x", func(ctx context.Context, name string) (any, error) {
			_ = locked(ctx, name, func() error {
				if err := replay(ctx); err != nil || name == "second" {
					return io.EOF
				}
				return durable.Continue(ctx, "second")
			})
			return nil, nodetest.Err(durable.Map(ctx, "children", child, []string{"first", "second"}))
		})
		p.start("")
		c.AwaitState(c.Submit(api.TaskSpec{Action: "job", Target: "x", Input: []byte(`"first"`)}), "completed")
	})
}

func TestLockCoversPlainCodeInAReplay(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		p := newProgram(c)
		var inside atomic.Int32
		p.job(func(ctx context.Context) (any, error) {
			err := locked(ctx, "x", func() error {
				if n := inside.Add(1); n != 1 {
					t.Errorf("%d tasks are inside the block, want 1", n)
				}
				c.Advance(5 * time.Second)
				inside.Add(-1)
				return nodetest.Err(durable.Do(ctx, "read", func(context.Context) (int, error) { return 1, nil }))
			})
			if err != nil {
				return nil, err
			}
			return nil, replay(ctx)
		})
		p.start("")
		for _, id := range []string{c.Submit(job), c.Submit(job)} {
			c.AwaitState(id, "completed")
		}
	})
}

func TestLockPassesToAnUndoTask(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		p := newProgram(c)
		undo := durable.Task(p.App, "undo:x", func(ctx context.Context, name string) (any, error) {
			return nil, locked(ctx, name, func() error { return nil })
		})
		p.job(func(ctx context.Context) (any, error) {
			return nil, locked(ctx, "x", func() error {
				_ = durable.Undo(ctx, "write", undo, "x")
				_, _ = durable.Do(ctx, "write", func(context.Context) (int, error) { return 1, nil })
				return durable.Sleep(ctx, "work", 24*time.Hour)
			})
		})
		p.start("")
		id := c.Submit(job)
		awaitSuspension(c, id)
		must(t, nodetest.Err(c.Admin.Cancel(t.Context(), id, "")))
		c.AwaitState(id, "rolled_back")
	})
}
