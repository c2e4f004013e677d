package tasks

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// runRetry is the decision about a task's retry in case its key has a newer state. It is zero unless the task is a
// keyed run. The ledger applies it when the run's turn comes; see [task.OnNewState].
type runRetry struct {
	id         ledger.TaskID
	onNewState task.OnNewState
	effect     string // describes the first effect
}

// decideRunRetry returns the decision about a finished task, or the error that asks for a choice.
func (n *Tasks) decideRunRetry(ctx context.Context, t *api.Task, force bool) (r runRetry, err error) {
	isRun := t.RunKey != "" && t.ForkedFrom == ""
	if !isRun || n.FormatOf(spec.ControlShard) < ledger.Format6 {
		return r, nil
	}
	if r.id, err = n.TaskID(t.TaskID); err != nil {
		return r, err
	}
	plan, err := n.RetryPlan(ctx, r.id)
	if err != nil || !plan.Retryable {
		return runRetry{}, err
	}
	if plan.MayRepeat && !force {
		return r, errMayRepeat(t)
	}
	r.effect, err = n.firstEffect(ctx, r.id, plan.Effects)
	switch {
	case err != nil:
	case r.effect == "" && plan.MayRepeat:
		r.onNewState = task.RepeatOnNewState
	case r.effect == "":
		r.onNewState = task.RestartOnNewState
	case force:
		r.onNewState = task.IgnoreNewState
	case plan.NewState:
		err = r.needsChoice()
	default:
		r.onNewState = task.RefuseOnNewState
	}
	return r, err
}

// firstEffect describes an effect of a run or of a descendant that the restarted run could not recognize by its name.
// It returns "" if there is certainly none.
func (n *Tasks) firstEffect(ctx context.Context, run ledger.TaskID, own task.Effects) (string, error) {
	if own.First != "" {
		return describeEffect(run, own.First), nil
	}
	seen := map[ledger.TaskID]bool{run: true}
	for queue := own.Children; len(queue) > 0; queue = queue[1:] {
		child := queue[0]
		if seen[child] {
			continue
		}
		seen[child] = true
		plan, err := n.RetryPlan(ctx, child)
		step := cmp.Or(plan.Effects.First, plan.Effects.Named)
		switch {
		case err != nil:
			return "", err
		case step != "":
			return describeEffect(child, step), nil
		case !plan.Final:
			return fmt.Sprintf("its child %s is unfinished or deleted, and may have had effects", child), nil
		}
		queue = append(queue, plan.Effects.Children...)
	}
	return "", nil
}

func describeEffect(id ledger.TaskID, step string) string {
	if step == task.RecordedRequests {
		return fmt.Sprintf("task %s has submitted a task or sent a signal", id)
	}
	return fmt.Sprintf("step %q of task %s has had an effect", step, id)
}

func (r runRetry) needsChoice() *api.Error {
	id := r.id.String()
	return problem.RetryNeedsChoice.TaskErrorf(id, "the state of its key has changed since run %s began, and %s", id, r.effect).
		WithHint("`quorate task retry %s --force` finishes the run with its saved steps and earlier state, repeats no effect, and leaves the key's state unchanged; to handle the message with the current state, which pays again, dismiss the run and send the message again", id)
}

// errMayRepeat refuses the retry of a run that has failed with [task.RepeatError].
func errMayRepeat(t *api.Task) *api.Error {
	cause, _, _ := strings.Cut(strings.TrimPrefix(t.LastError, "retry_needs_choice: "), "; `quorate")
	return problem.RetryNeedsChoice.TaskErrorf(t.TaskID, "%s", cause).
		WithHint("`quorate task retry %s --force` makes the new call as well, so a payment is made again; if the earlier step is enough, dismiss the run", t.TaskID)
}

// errNewState is needsChoice for a state that has changed between the decision and the command.
func errNewState(id ledger.TaskID) *api.Error {
	return runRetry{id: id, effect: "the run has had an effect"}.needsChoice()
}

// wrap adds the decision to the command that retries the run.
func (r runRetry) wrap(c ledger.Command) ledger.Command {
	if r.onNewState == 0 {
		return c
	}
	return &task.RetryRun{OnNewState: r.onNewState, Command: c}
}

// decideRootRetry is decideRunRetry for the workflow that is retried with a failed task t, which may be t itself.
// A choice about a child is none about its workflow.
func (n *Tasks) decideRootRetry(ctx context.Context, t *api.Task, root ledger.TaskID) (runRetry, error) {
	if t.TaskID == root.String() {
		return n.decideRunRetry(ctx, t, false)
	}
	workflow, err := n.readTask(ctx, root)
	if err != nil {
		return runRetry{}, err
	}
	return n.decideRunRetry(ctx, &workflow, false)
}
