package tasks

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// rewindQuery describes a retry or fork of a task.
type rewindQuery struct {
	ID       ledger.TaskID `json:"id"`
	FromStep string        `json:"from_step,omitempty"`
	Fork     bool          `json:"fork,omitempty"`
}

// checkCallbacks rejects a retry or fork that would replace a callback's URL, but keep an effect that has received it. If
// the request is forced, or the effect starts after this check, the ledger keeps the URL too.
func (n *Tasks) checkCallbacks(ctx context.Context, q rewindQuery, force bool) error {
	if force || n.FormatOf(spec.ControlShard) < ledger.Format9 {
		return nil
	}
	conflict, err := route.QueryLeader(ctx, n.Router, q.ID.Shard(), route.MethodCallbackConflict, q, n.callbackConflictHere)
	if err != nil || conflict.Callback == "" {
		return err
	}
	return errCallbackConflict(q.ID.String(), conflict)
}

func (n *Tasks) callbackConflictHere(ctx context.Context, q rewindQuery) (conflict task.CallbackConflict, err error) {
	m, err := n.CurrentShard(ctx, q.ID.Shard())
	if err != nil {
		return conflict, err
	}
	m.View(func(t *task.Tasks) { conflict, err = t.CallbackConflict(q.ID, q.FromStep, q.Fork) })
	if err != nil {
		return conflict, problem.Internal(err)
	}
	return conflict, nil
}

func errCallbackConflict(id string, c task.CallbackConflict) *api.Error {
	return problem.RetryNeedsChoice.TaskErrorf(id, "callback %q of task %s would get a new URL, but the effect %q has received the present one and would not run again", c.Callback, id, c.Effect).
		WithHint("start from a step after the callback, or submit the work again with new keys; --force keeps the effect, its URL and the calls so far, but later calls reach only task %s", id)
}
