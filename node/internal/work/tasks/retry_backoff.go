package tasks

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/spec"
)

// maxBackoffSearch limits the descendants of a waiting workflow whose backoffs one retry ends.
const maxBackoffSearch = 256

func (n *Tasks) canEndBackoffs() bool { return n.FormatOf(spec.ControlShard) >= ledger.Format6 }

// retryUnfinished ends the backoff of a task, and those of the descendants that it waits for.
func (n *Tasks) retryUnfinished(ctx context.Context, t *api.Task, retry task.Retry) (api.Task, error) {
	ended, err := n.endBackoffsBelow(ctx, retry)
	switch {
	case err != nil:
		return api.Task{}, err
	case t.InBackoff:
		return n.change(ctx, retry.ID, &task.EndBackoff{ID: retry.ID, Epoch: t.Epoch, By: retry.By})
	case ended && !t.Suspended:
		return *t, nil
	}
	return n.retryAlone(ctx, retry, "")
}

// endBackoffsBelow reports whether a descendant was in a backoff.
func (n *Tasks) endBackoffsBelow(ctx context.Context, retry task.Retry) (ended bool, _ error) {
	visited := 0
	for parents := []ledger.TaskID{retry.ID}; len(parents) > 0; parents = parents[1:] {
		plan, err := n.RetryPlan(ctx, parents[0])
		if err != nil {
			return ended, err
		}
		for _, id := range plan.Attached {
			visited++
			if visited > maxBackoffSearch {
				return ended, nil
			}
			if id.IsZero() { // it is still being created
				continue
			}
			child, err := n.readTask(ctx, id)
			if err == nil && child.InBackoff {
				ended = true
				_, err = n.change(ctx, id, &task.EndBackoff{ID: id, Epoch: child.Epoch, By: retry.By})
			}
			if err != nil && !isNotFound(err) {
				return ended, err
			}
			if child.StepCount > 0 && child.CompletedAt == nil {
				parents = append(parents, id)
			}
		}
	}
	return ended, nil
}
