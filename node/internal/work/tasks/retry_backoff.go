package tasks

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// maxBackoffSearch limits the descendants of a waiting workflow whose backoffs one retry ends.
const maxBackoffSearch = 256

func (n *Tasks) canEndBackoffs() bool { return n.FormatOf(spec.ControlShard) >= ledger.Format6 }

// retryUnfinished ends the backoff of a task, and those of the descendants that it waits for. For an unknown effect,
// it retries a failed verifier instead.
func (n *Tasks) retryUnfinished(ctx context.Context, t *api.Task, call retryCall, choice RetryChoice) (api.Task, error) {
	verifier, err := n.verifierOf(ctx, t)
	if err != nil {
		return api.Task{}, err
	}
	if endedWithoutResult(verifier) {
		return n.retryVerifier(ctx, call, verifier)
	}
	ended, err := n.endBackoffsBelow(ctx, t, call)
	switch {
	case err != nil:
		return api.Task{}, err
	case t.InBackoff:
		return n.endBackoff(ctx, call, t.Epoch)
	case ended && !t.Suspended:
		return *t, n.rememberRetry(ctx, call, task.RetryRequest{})
	}
	return n.wake(ctx, call, choice)
}

// wake retries a task that was read as unfinished. If it has finished since, the request is decided again.
func (n *Tasks) wake(ctx context.Context, call retryCall, choice RetryChoice) (api.Task, error) {
	if n.FormatOf(spec.ControlShard) < ledger.Format9 {
		return n.wakeBeforeFormat9(ctx, call, choice)
	}
	command := &task.RetryUnfinished{Retry: task.Retry{ID: call.id, By: call.by}, Step: choice.FromStep}
	t, refusal := n.commitRetry(ctx, call, command, task.RetryRequest{})
	if e := problem.FromOrNil(refusal); e == nil || e.Code != "bad_state" || !isTerminal(e.State) {
		return t, refusal
	}
	t, err := n.readTask(ctx, call.id)
	if err != nil {
		return t, err
	}
	return n.decideRetry(ctx, t, call, choice)
}

// wakeBeforeFormat9 has no conditional command, so it reads the task again as late as it can.
func (n *Tasks) wakeBeforeFormat9(ctx context.Context, call retryCall, choice RetryChoice) (api.Task, error) {
	t, err := n.readTask(ctx, call.id)
	switch {
	case err != nil:
		return t, err
	case t.CompletedAt != nil:
		return n.decideRetry(ctx, t, call, choice)
	}
	return n.retryAlone(ctx, call, choice.FromStep, task.RetryRequest{})
}

func (n *Tasks) endBackoff(ctx context.Context, call retryCall, epoch uint64) (api.Task, error) {
	return n.change(ctx, call.id, call.once(&task.EndBackoff{ID: call.id, Epoch: epoch, By: call.by}, task.RetryRequest{}))
}

// endBackoffsBelow reports whether a descendant was in a backoff.
func (n *Tasks) endBackoffsBelow(ctx context.Context, t *api.Task, call retryCall) (ended bool, _ error) {
	queue, err := n.awaitedBy(ctx, t)
	if err != nil {
		return false, err
	}
	for i := 0; i < min(len(queue), maxBackoffSearch); i++ {
		below, err := n.readTask(ctx, queue[i])
		if err == nil && below.InBackoff {
			ended = true
			_, err = n.endBackoff(ctx, call.on(queue[i]), below.Epoch)
		}
		var next []ledger.TaskID
		if err == nil && below.CompletedAt == nil {
			next, err = n.awaitedBy(ctx, &below)
		}
		if err != nil && !isNotFound(err) {
			return ended, err
		}
		queue = append(queue, next...)
	}
	return ended, nil
}

// awaitedBy returns the tasks that an unfinished task may be waiting for: its verifier, its undo task and its children.
func (n *Tasks) awaitedBy(ctx context.Context, t *api.Task) (ids []ledger.TaskID, err error) {
	verifier, _ := ledger.ParseTaskID(t.VerifyTaskID) // zero if it has none
	undo, _ := ledger.ParseTaskID(t.RollbackTaskID)
	var plan task.RetryPlan
	if t.StepCount > 0 {
		id, _ := ledger.ParseTaskID(t.TaskID) // a node has rendered it
		plan, err = n.RetryPlan(ctx, id)
	}
	ids = append([]ledger.TaskID{verifier, undo, plan.Undoing}, plan.Attached...)
	return slices.DeleteFunc(ids, ledger.TaskID.IsZero), err
}
