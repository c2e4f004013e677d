package goclients

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
)

func TestBoundedParallelismOutlastsAnOutage(t *testing.T) {
	var calls [8]atomic.Int32
	fetch := func(_ context.Context, item int) (int32, error) {
		n := calls[item].Add(1)
		if item == 2 && n < 9 {
			return 0, client.Outage(nil)
		}
		return n, nil
	}
	app := newApp(t, durable.Config{OutageWait: 10 * time.Minute})
	all := durable.Task(app, "fetch:all", func(ctx context.Context, _ any) (counts [8]int32, err error) {
		group, ctx := errgroup.WithContext(ctx)
		group.SetLimit(2)
		for item := range counts {
			group.Go(func() (err error) {
				counts[item], err = durable.Step(ctx, fmt.Sprint("get", item), fetch, item)
				return err
			})
		}
		err = group.Wait()
		return counts, err
	})
	run := durabletest.New(t.Context(), all, nil)
	got, err := run.Result()
	if want := [8]int32{1, 1, 9, 1, 1, 1, 1, 1}; got != want || run.Attempts() != 1 {
		t.Errorf("got the calls %v and %v in attempt %d, want %v in attempt 1", got, err, run.Attempts(), want)
	}
}
