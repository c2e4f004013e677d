//go:build integration

package clustertest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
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

// collector appends batches of two messages to its state. It fails on the message "bad" until it is repaired.
type collector struct {
	*durable.Declared[string, string]
	repaired atomic.Bool
	replies  events
}

func newCollector(app *durable.App) *collector {
	c := new(collector)
	reply := func(_ context.Context, text string, w io.Writer) error {
		return nodetest.Err(io.WriteString(io.MultiWriter(w, &c.replies), text))
	}
	c.Declared = durable.Keyed(app, "collect:x", func(ctx context.Context, state string) (string, error) {
		batch, err := durable.Signals[string](ctx, "m", durable.MaxSignals(2))
		if err != nil {
			return "", err
		}
		text, err := durable.Stream(ctx, "reply", reply, fmt.Sprint(batch))
		if err != nil {
			return "", err
		}
		if slices.Contains(batch, "bad") && !c.repaired.Load() {
			return "", client.Permanent(errDown)
		}
		return state + text, durable.Publish(ctx, "last", durable.Current(ctx).RunKey+text)
	}, durable.StateTTL(time.Hour))
	return c
}

// sender sends the same message in two continuations, and replays each.
func (c *collector) sender(app *durable.App) *durable.Declared[bool, any] {
	return durable.Task(app, "send:x", func(ctx context.Context, continued bool) (any, error) {
		if _, err := c.Send(ctx, "ann", "m", "same"); err != nil {
			return nil, err
		}
		if err := durable.Sleep(ctx, "replay", 5*time.Second); err != nil || continued {
			return nil, err
		}
		return nil, durable.Continue(ctx, true)
	})
}

func expectText(t *testing.T, what, want string) func(string, error) {
	return func(got string, err error) {
		t.Helper()
		if got != want || err != nil {
			t.Fatalf("%s: got %q and %v, want %q", what, got, err, want)
		}
	}
}

func TestKeyedOnCluster(t *testing.T) {
	nodetest.Run(t, fourShards, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		p := newProgram(c)
		collect := newCollector(p.App)
		sender := collect.sender(p.App)
		sent := map[string]*durable.Message[string]{}
		for _, text := range []string{"a", "b", "bad", "c", "d", "a"} {
			m, err := durable.Remote[string, string](p.App, "collect:x").Send(ctx, "ann", "m", text, durable.Key(text))
			must(t, err)
			sent[text] = m
		}
		defer p.start("1")()
		ann := collect.KeyHandle("ann")
		expectText(t, "the awaited value", "ann[d]")(durable.WaitPublished(ctx, ann, "last", "ann[d]"))
		expectText(t, "the first reply", "[a b]")(sent["a"].Result(ctx))
		expectText(t, "the reply after a failure", "[a b][d]")(sent["d"].Result(ctx))
		var streamed strings.Builder
		for e, err := range sent["d"].Stream(ctx) {
			must(t, err)
			streamed.WriteString(e.Text)
		}
		expectText(t, "the stream", "[d]")(streamed.String(), nil)

		failed, err := sent["bad"].Run(ctx)
		must(t, err)
		if _, err := durable.WaitPublished[string](ctx, failed, "other"); !errors.Is(err, durable.ErrNotPublished) {
			t.Fatalf("a wait for a failed run returned %v, want ErrNotPublished", err)
		}
		collect.repaired.Store(true)
		must(t, failed.Retry(ctx, ""))
		expectText(t, "the retried reply", "[a b][d][bad c]")(sent["c"].Result(ctx))
		expectText(t, "the latest value", "ann[bad c]")(durable.Published[string](ctx, ann, "last"))
		collect.replies.expect(t, "[a b], [bad c], [d], [bad c]")

		must(t, ann.Delete(ctx))
		h, err := sender.Submit(ctx, false)
		must(t, err)
		must(t, nodetest.Err(h.Result(ctx)))
		expectText(t, "the state after a handler's sends", "[same][same]")(ann.State(ctx))
	})
}

func TestSendOutlastsAFullMailbox(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		const mailboxSize = 256
		ctx := t.Context()
		sender := newProgram(c)
		remote := durable.Remote[int, int](sender.App, "count:x")
		for range mailboxSize {
			must(t, nodetest.Err(remote.Send(ctx, "ann", "m", nil)))
		}
		var runs atomic.Int32
		h, err := sender.job(func(ctx context.Context) (any, error) {
			runs.Add(1)
			m, err := remote.Send(ctx, "ann", "m", nil)
			if err != nil {
				return nil, err
			}
			return m.Result(ctx)
		}, durable.Retries(0)).Submit(ctx, nil)
		must(t, err)
		defer sender.start("1")()
		awaitTask(c, h.ID, "a release", func(api.Task) bool { return runs.Load() > 1 })

		reader := newProgram(c)
		durable.Keyed(reader.App, "count:x", func(ctx context.Context, total int) (int, error) {
			batch, err := durable.Signals[any](ctx, "m")
			return total + len(batch), err
		})
		defer reader.start("1")()
		total, err := h.Result(ctx)
		expectText(t, "the number of messages", "257")(fmt.Sprint(total), err)
	})
}

func TestKeyedInRunner(t *testing.T) {
	ctx := t.Context()
	app, err := durable.New(durable.Config{})
	must(t, err)
	collect := newCollector(app)
	ann := durabletest.NewKey(ctx, collect.Declared, "ann", "")
	for _, text := range []string{"a", "b", "bad", "c", "d"} {
		ann.Send("m", text)
	}
	if state, err := ann.State(); state != "[a b][d]" || err == nil {
		t.Fatalf("got the state %q and %v, want [a b][d] and a failure", state, err)
	}
	expectText(t, "the first reply", "[a b]")(ann.RunOf(1).Result())
	collect.repaired.Store(true)
	must(t, ann.RunOf(2).Retry(""))
	expectText(t, "the state after a retry", "[a b][d][bad c]")(ann.State())
	collect.replies.expect(t, "[a b], [bad c], [d], [bad c]")
	must(t, ann.Advance(time.Hour))
	expectText(t, "the expired state", "")(ann.State())

	run := durabletest.New(ctx, collect.sender(app), false)
	must(t, nodetest.Err(run.Result()))
	if sent := run.Messages("collect:x", "ann"); len(sent) != 2 {
		t.Errorf("the handler has sent %v, want two messages", sent)
	}
	for want, err := range map[string]error{
		"use Send":        nodetest.Err(collect.Submit(ctx, "")),
		"1 to 256 bytes":  nodetest.Err(collect.Send(ctx, strings.Repeat("k", 257), "m", nil)),
		"not JSON":        nodetest.Err(collect.Send(ctx, "ann", "m", t.Name)),
		"only to a Keyed": nodetest.Err(collect.Send(ctx, "ann", "m", nil, durable.StateTTL(1))),
		"want 1 to":       nodetest.Err(durable.Signals[any](ctx, "m", durable.MaxSignals(0))),
		"out of range":    nodetest.Err(durable.Signals[any](ctx, "m", durable.Quiet(-1))),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}
