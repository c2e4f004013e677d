package tasks

import (
	"context"
	"crypto/sha256"
	"encoding/binary"

	"github.com/quorate/quorate/internal/stable"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// After a lost response, a client repeats its request and a node repeats its command. Every command of a retry
// therefore carries the request's key; see [task.RetryOnce]. Invariants, since format 8:
//
//   - The task that a request names stores the key before its workflow or undo task is retried.
//   - A repeated request is idempotent. It retries that other task only if the first request did not.

// retryCall is one request to retry a task.
type retryCall struct {
	id  ledger.TaskID
	by  string
	key uint64 // zero before format 8
}

// newRetryCall derives the call's key from the caller's, or picks one if the caller has none.
func (n *Tasks) newRetryCall(id ledger.TaskID, by string, choice RetryChoice) retryCall {
	call := retryCall{id: id, by: by}
	switch {
	case n.FormatOf(spec.ControlShard) < ledger.Format8:
	case choice.key == "":
		call.key = max(n.Random(), 1)
	default:
		sum := sha256.Sum256(stable.Appendf(nil, "%s %q %q %t", id, choice.key, choice.FromStep, choice.Force))
		call.key = max(binary.BigEndian.Uint64(sum[:]), 1)
	}
	return call
}

// on returns the same call for another task.
func (c retryCall) on(id ledger.TaskID) retryCall {
	c.id = id
	return c
}

// command returns the retry of the call's task. If step is not empty, that step and the later ones run again.
func (c retryCall) command(step string) ledger.Command {
	retry := task.Retry{ID: c.id, By: c.by}
	if step == "" {
		return &retry
	}
	return &task.RetryFrom{Retry: retry, Step: step}
}

// once makes a command of the call's task idempotent, and stores q with the call's key.
func (c retryCall) once(command ledger.Command, q task.RetryRequest) ledger.Command {
	if c.key == 0 {
		return command
	}
	q.Key = c.key
	return &task.RetryOnce{ID: c.id, Request: q, Command: command}
}

// rememberRetry stores a call that sends no other command to its task.
func (n *Tasks) rememberRetry(ctx context.Context, call retryCall, q task.RetryRequest) error {
	if call.key == 0 {
		return nil
	}
	_, err := n.Commit(ctx, call.id.Shard(), call.once(nil, q), func(o ledger.Outcome) *api.Error { return problem.Refused(o, call.id) })
	return err
}

// retryLookup asks for the request that a task remembers under a key.
type retryLookup struct {
	ID  ledger.TaskID `json:"id"`
	Key uint64        `json:"key"`
}

// earlierRetry returns the zero value unless the call's task remembers the call.
func (n *Tasks) earlierRetry(ctx context.Context, call retryCall) (task.RetryRequest, error) {
	return route.QueryLeader(ctx, n.Router, call.id.Shard(), route.MethodEarlierRetry, retryLookup{call.id, call.key}, n.earlierRetryHere)
}

func (n *Tasks) earlierRetryHere(ctx context.Context, in retryLookup) (q task.RetryRequest, err error) {
	m, err := n.CurrentShard(ctx, in.ID.Shard())
	if err != nil {
		return q, err
	}
	m.View(func(t *task.Tasks) { q, err = t.RetryRequest(in.ID, in.Key) })
	if err != nil {
		return q, problem.Internal(err)
	}
	return q, nil
}

// finishRetry completes a repeated call, and returns the task that the first call would have returned.
func (n *Tasks) finishRetry(ctx context.Context, call retryCall, first task.RetryRequest) (api.Task, error) {
	if !first.Next.IsZero() {
		if err := n.retryNext(ctx, call.on(first.Next), first.ForChild); err != nil {
			return api.Task{}, err
		}
	}
	if first.OnlyNext {
		return n.readTask(ctx, first.Next)
	}
	return n.readTask(ctx, call.id)
}

// retryNext retries a workflow or an undo task, unless it remembers the call.
func (n *Tasks) retryNext(ctx context.Context, call retryCall, forChild bool) error {
	earlier, err := n.earlierRetry(ctx, call)
	if err != nil || earlier.Key != 0 {
		return err
	}
	if !forChild {
		_, err = n.retryAlone(ctx, call, "", task.RetryRequest{})
		return err
	}
	root, err := n.readTask(ctx, call.id)
	if err != nil {
		return err
	}
	run, err := n.decideRunRetry(ctx, &root, false)
	if err == nil {
		_, err = n.retryRoot(ctx, call, run)
	}
	return err
}
