package durabletest_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

func TestConcurrentStepsResumeTheirOwnCheckpoints(t *testing.T) {
	completes(t, start(t, newApp(t), func(ctx context.Context) (any, error) {
		a := durable.Current(ctx)
		if _, err := durable.Do(ctx, "begin", func(ctx context.Context) (any, error) { return nil, a.Save(ctx, 9) }); err != nil {
			return nil, err
		}
		results, err := durable.Map(ctx, "copy", durable.Func(func(ctx context.Context, item int) (cursor int, err error) {
			if err := a.StepCheckpoint(ctx, &cursor); err != nil || cursor != 0 {
				return cursor, err
			}
			return 0, errors.Join(a.SaveStepCheckpoint(ctx, item), durable.Sleep(ctx, "pause", time.Hour))
		}), []int{1, 2, 3})
		shared := 0
		err = errors.Join(err, a.Checkpoint(&shared))
		return fmt.Sprint(results, shared), err
	}), "[{1 <nil>} {2 <nil>} {3 <nil>}] 9")
}

func TestSharedCheckpointWarnsOnce(t *testing.T) {
	for steps, want := range map[string]int{"a": 0, "abc": 1} {
		var log strings.Builder
		connection := client.Connection{URLs: []string{"unix:" + t.TempDir() + "/absent"}, Logger: slog.New(slog.NewTextHandler(&log, nil))}
		app, err := durable.New(durable.Config{Connection: connection})
		equal(t, err, nil)
		completes(t, start(t, app, func(ctx context.Context) (cursor any, err error) {
			a := durable.Current(ctx)
			for _, name := range steps {
				cursor, err = durable.Do(ctx, string(name), func(ctx context.Context) (n int, err error) {
					err = a.Checkpoint(&n)
					return n + 1, errors.Join(err, a.Save(ctx, n+1), a.Checkpoint(new(int)))
				})
			}
			return cursor, err
		}), len(steps))
		equal(t, strings.Count(log.String(), "SaveStepCheckpoint"), want)
	}
}
