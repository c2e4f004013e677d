package tasks

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/problem"
)

// mayRetry checks the retry of a task that finished while waiting for dependencies. It rejects the retry if a
// dependency can no longer complete, because the task would fail again. Otherwise the task resumes waiting,
// which requires ledger format 2.
func (n *Tasks) mayRetry(ctx context.Context, id ledger.TaskID) error {
	t, err := n.readTask(ctx, id)
	if err != nil || len(t.After) == 0 || t.ReadyAt != nil || t.Epoch > 0 || t.State != "failed" && t.State != "cancelled" && t.State != "timed_out" {
		return err // if err is nil, the ledger validates the retry
	}
	open := false
	for _, on := range t.After {
		x, err := n.Task(ctx, on, 0)
		switch {
		case err != nil && problem.From(err).Code == "task_not_found":
			return problem.DependencyNotCompleted(t.TaskID, on, "no longer retained").WithHint("submit the task again without that dependency in after")
		case err != nil:
			return err
		case isTerminal(x.State) && x.State != "completed":
			return problem.DependencyNotCompleted(t.TaskID, on, x.State).WithHint("run `quorate task retry %s` first, then retry this task; it will wait for the dependency again", on)
		}
		open = open || x.State != "completed"
	}
	if !open {
		return nil
	}
	return n.Upgraded(ctx, "retrying a task with unfinished dependencies")
}
