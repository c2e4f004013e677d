package workload

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const (
	poolKeyed  = "keyed" // also the name of their limit
	countKeyed = "tasks under a keyed limit"

	limitKeys   = 2
	tasksPerKey = 3
	keyedWork   = 300 * time.Millisecond
)

// slotUse is the result of a task under the keyed limit: when its handler ran.
type slotUse struct {
	Key         string
	From, Until time.Time
}

// startKeyedLimit runs bursts of tasks under a limit of one running task for each key.
func (w *Workload) startKeyedLimit(ctx context.Context) error {
	if _, err := w.submitter.PutLimit(ctx, api.Limit{Name: poolKeyed, RunningEach: 1}); err != nil {
		return fmt.Errorf("create limit: %w", err)
	}
	for i := range limitKeys {
		id := fmt.Sprint(poolKeyed, i)
		w.startHandler(id, poolKeyed, func(ctx context.Context, t *client.Task) (any, error) {
			from := time.Now()
			w.log.Task(t.IdempotencyKey, func(x *oracle.Task) { x.Starts = append(x.Starts, oracle.Start{Agent: id, Epoch: t.Epoch, At: from}) })
			Sleep(ctx, keyedWork)
			return slotUse{t.IdempotencyKey, from, time.Now()}, ctx.Err()
		})
		w.repeat(id, func(ctx context.Context) { w.runKeyed(ctx, fmt.Sprint("customer-", i)) })
	}
	return nil
}

// runKeyed runs one burst. Only the attempt that completed a task within its first lease is known to have had the slot.
func (w *Workload) runKeyed(ctx context.Context, limitKey string) {
	tasks := w.submitMany(ctx, poolKeyed, modeGood, tasksPerKey, func(s *api.TaskSpec) { s.Limit = &api.TaskLimit{Name: poolKeyed, Key: limitKey} })
	w.finishAll(ctx, tasks)
	for _, t := range tasks {
		w.log.Task(t.key, func(x *oracle.Task) {
			var use slotUse
			x.Steady = true
			if json.Unmarshal([]byte(x.Result), &use) == nil && use.Until.Before(x.LeasedUntil) {
				w.log.Slots = append(w.log.Slots, oracle.Hold{Name: limitKey, Agent: t.key, From: use.From, Until: use.Until})
			}
		})
		w.log.Count(countKeyed)
	}
}
