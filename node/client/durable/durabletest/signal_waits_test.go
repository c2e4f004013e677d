package durabletest_test

import (
	"context"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
)

// replyWithinAnHour races a signal against a sleep, and does not wait for the goroutine of the loser. Its tests use
// virtual time, in which a run counts as idle only after that goroutine has started.
func replyWithinAnHour(ctx context.Context) (string, error) {
	round, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer cancel()
		_ = durable.Sleep(round, "patience", time.Hour)
	}()
	reply, _ := durable.Signal[string](round, "reply")
	return reply, ctx.Err()
}

func remindUntilReply(ctx context.Context) (any, error) {
	for n := 0; ; n++ {
		if reply, err := replyWithinAnHour(ctx); reply != "" || err != nil {
			return fmt.Sprint(reply, " after ", n), err
		}
		if _, err := durable.Step(ctx, "remind", echo[int], n); err != nil {
			return nil, err
		}
	}
}

func TestNextWaitGetsTheSignalOfAnAbandonedOne(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		run := start(t, newApp(t), remindUntilReply)
		equal(t, run.Advance(150*time.Minute), nil)
		completes(t, run.Signal("reply", "yes"), "yes after 2")
		equal(t, len(run.UnreadSignals()), 0)
	})
}

func TestChangedCodeNoLongerAbandonsItsWait(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		run := start(t, newApp(t), remindUntilReply)
		equal(t, run.Advance(90*time.Minute), nil)
		patient := newApp(t)
		durable.Task(patient, "flow:x", func(ctx context.Context, _ any) (any, error) { return durable.Signal[string](ctx, "reply") })
		completes(t, run.Deploy(patient).Signal("reply", "yes"), "yes")
	})
}

func TestKeyedRunWithAnAbandonedWaitIsRetriedOnANewState(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		failures := map[string]error{"a": io.EOF}
		chat := durable.Keyed(newApp(t), "chat:x", func(ctx context.Context, state string) (string, error) {
			text, err := durable.Signal[string](ctx, "m")
			if err != nil {
				return "", err
			}
			if _, err := replyWithinAnHour(ctx); err != nil {
				return "", err
			}
			return durable.Do(ctx, "store", func(context.Context) (string, error) { return state + text, failures[text] })
		}, durable.Retries(0))
		key := durabletest.NewKey(t.Context(), chat, "ann", "").Send("m", "a").Send("m", "b")
		equal(t, key.Advance(24*time.Hour), nil)
		clear(failures)
		equal(t, key.RunOf(0).Retry(""), nil)
		completes(t, key.RunOf(0), "ba")
	})
}

func inVirtualTime(t *testing.T, test func(*testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Hour) }) // a connection that a cancelled request has dialled must time out
		test(t)
	})
}
