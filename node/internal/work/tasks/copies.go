package tasks

import (
	"context"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// A link's copy is the child of one carrier after another; see package sites.

type acceptedChildKey struct{}

// AcceptingChild returns a context in which a step finds the given task by its key, even if their options differ.
func AcceptingChild(ctx context.Context, id string) context.Context {
	return context.WithValue(ctx, acceptedChildKey{}, id)
}

func acceptsChild(ctx context.Context, id ledger.TaskID) bool {
	accepted, ok := ctx.Value(acceptedChildKey{}).(string)
	return ok && accepted == id.String()
}

// isFailedCopy reports whether a task is a link's copy that has not completed. It is kept like a dead letter, because a
// retry of its original resumes it.
func isFailedCopy(state ledger.State, createdByStep bool, submitter string) bool {
	return createdByStep && state.Terminal() && state != ledger.StateCompleted && strings.HasPrefix(submitter, api.LinkAgentPrefix)
}

// ByKey returns the task that has an idempotency key, also if only its tombstone is left, or nil.
func ByKey(ctx context.Context, n *Tasks, fleet, key string) (*api.Task, error) {
	var found ledger.Outcome
	err := n.AtKeyOwner(ctx, fleet, key, func(shard uint32) error {
		a := n.Do(ctx, shard, []ledger.Command{&task.Recall{Fleet: fleet, Key: key}})[0]
		if found = a.Outcome; a.Err == nil && found.Code == ledger.Moved {
			return problem.KeyMoved()
		}
		return a.Err
	})
	if err != nil || found.ID.IsZero() {
		return nil, err
	}
	t, err := n.readStored(ctx, found.ID)
	if err != nil {
		return nil, err
	}
	return &t, nil
}

// RetryCopy is like [Tasks.Retry] for a finished task, but ignores the carriers that have waited for it.
func RetryCopy(ctx context.Context, n *Tasks, t *api.Task) error {
	id, by, err := n.taskAndCaller(ctx, t.TaskID)
	if err != nil {
		return err
	}
	if stoppedInRollback(t) {
		_, err = n.retryUndo(ctx, t, by)
		return err
	}
	if err := n.checkChoice(ctx, id, RetryChoice{}); err != nil {
		return err
	}
	_, err = n.retryAlone(ctx, task.Retry{ID: id, By: by}, "")
	return err
}
