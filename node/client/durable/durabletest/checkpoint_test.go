package durabletest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

func TestConcurrentStepsResumeTheirOwnCheckpoints(t *testing.T) {
	for _, name := range []string{"copy", strings.Repeat("long", 40)} {
		completes(t, start(t, newApp(t), func(ctx context.Context) (any, error) {
			shared := durable.Current(ctx)
			results, err := durable.Map(ctx, name, durable.Func(func(ctx context.Context, item int) (cursor int, err error) {
				if err := shared.Checkpoint(&cursor); err != nil || cursor != 0 {
					return cursor, err
				}
				return 0, errors.Join(shared.Save(ctx, item), durable.Sleep(ctx, "pause", time.Hour))
			}), []int{1, 2, 3})
			return fmt.Sprint(results), err
		}), "[{1 <nil>} {2 <nil>} {3 <nil>}]")
	}
}

func TestHandlerTakesOverTheCheckpointOfAStep(t *testing.T) {
	completes(t, start(t, newApp(t), func(ctx context.Context) (any, error) {
		a := durable.Current(ctx)
		switch a.Number {
		case 1:
			_, err := durable.Do(ctx, "write", func(ctx context.Context) (any, error) { return nil, a.Save(ctx, "step") })
			return nil, errors.Join(io.EOF, err)
		case 2:
			return nil, errors.Join(io.EOF, a.Save(ctx, "handler"))
		}
		return durable.Do(ctx, "read", func(context.Context) (state string, err error) {
			err = a.Checkpoint(&state)
			return state, err
		})
	}), "handler")
}

func TestOldestCheckpointIsDroppedAtTheSizeLimit(t *testing.T) {
	large := strings.Repeat("x", 200<<10)
	completes(t, start(t, newApp(t), func(ctx context.Context) (any, error) {
		a := durable.Current(ctx)
		if a.Number == 1 {
			saveErr := a.Save(ctx, large)
			_, err := durable.Do(ctx, "write", func(ctx context.Context) (any, error) { return nil, client.Release(a.Save(ctx, large), 0) })
			return nil, fmt.Errorf("interrupted: %v, %v", saveErr, err)
		}
		return durable.Do(ctx, "read", func(context.Context) (int, error) {
			var state string
			err := a.Checkpoint(&state)
			return len(state), err
		})
	}), 0)
}
