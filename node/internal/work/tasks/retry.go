package tasks

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// maxNamedSteps limits the steps that a refusal lists.
const maxNamedSteps = 10

// RetryChoice is a caller's explicit decision about a retry.
type RetryChoice struct {
	FromStep string `json:"from_step,omitempty" doc:"Also run this step and all later ones again. Effects and received signals are kept"`
	Force    bool   `json:"force,omitempty" doc:"Retry a failure although its workflow has gone past it, or make the choice that the retry_needs_choice of a keyed run describes, which may pay again"`

	key string // the request's Idempotency-Key, if any
}

// Retry requeues a task that finished without completing, with the workflow that its failure has ended.
func (n *Tasks) Retry(ctx context.Context, id string, choice RetryChoice) (api.Task, error) {
	tid, by, err := n.taskAndCaller(ctx, id)
	if err != nil {
		return api.Task{}, err
	}
	call := n.newRetryCall(tid, by, choice)
	if n.FormatOf(spec.ControlShard) < ledger.Format5 {
		return n.retryAlone(ctx, call, choice.FromStep, task.RetryRequest{})
	}
	// The task is read before the lookup. Otherwise, it could show the retry of a delayed attempt of this request, which
	// the lookup has missed, and nobody would retry its workflow.
	seen, err := n.readTask(ctx, tid)
	if err != nil {
		return seen, err
	}
	if call.key == 0 || choice.key == "" {
		return n.decideRetry(ctx, seen, call, choice)
	}
	first, err := n.earlierRetry(ctx, call)
	if err != nil {
		return api.Task{}, err
	}
	if first.Key == 0 {
		t, refusal := n.decideRetry(ctx, seen, call, choice)
		if refusal == nil || problem.From(refusal).Retry != api.RetryNo {
			return t, refusal
		}
		// A delayed attempt of this request may have changed the task since the lookup.
		if first, err = n.earlierRetry(ctx, call); err != nil || first.Key == 0 {
			return t, cmp.Or(err, refusal)
		}
	}
	return n.finishRetry(ctx, call, first)
}

func (n *Tasks) decideRetry(ctx context.Context, t api.Task, call retryCall, choice RetryChoice) (api.Task, error) {
	tid := call.id
	if IsToolCall(&t) && t.IdempotencyKey == "" { // no later call can find it
		return api.Task{}, errToolCallRetry(tid, &t)
	}
	if choice.FromStep != "" && t.State != "completed" { // a plain retry has its conflict in its plan
		if err := n.checkCallbacks(ctx, rewindQuery{ID: tid, FromStep: choice.FromStep}, choice.Force); err != nil {
			return api.Task{}, err
		}
	}
	if stoppedInRollback(&t) && choice.FromStep == "" {
		return n.retryUndo(ctx, &t, call)
	}
	if t.CompletedAt == nil && choice.FromStep == "" && n.canEndBackoffs() {
		return n.retryUnfinished(ctx, &t, call, choice)
	}
	if t.CompletedAt == nil {
		return n.wake(ctx, call, choice)
	}
	if t.State == "completed" || t.Role != "" {
		return n.retryAlone(ctx, call, choice.FromStep, task.RetryRequest{})
	}
	if err := n.checkChoice(ctx, tid, choice); err != nil {
		return api.Task{}, err
	}
	run, err := n.decideRunRetry(ctx, &t, choice.Force)
	if err != nil {
		return api.Task{}, err
	}
	if run.onNewState != 0 { // a run has no workflow above it
		return n.commitRetry(ctx, call, run.wrap(call.command(choice.FromStep)), task.RetryRequest{})
	}
	return n.retryWithWorkflow(ctx, &t, call, choice)
}

// stoppedInRollback reports whether the retry of a task continues its failed rollback.
func stoppedInRollback(t *api.Task) bool {
	return t.RollbackFailed && (t.UndoCause != "" || t.RollbackTaskID != "")
}

// RetryRefusal returns the error with which the retry of a finished task would ask for a choice, or nil.
func (n *Tasks) RetryRefusal(ctx context.Context, t *api.Task) *api.Error {
	id, err := n.TaskID(t.TaskID)
	if err != nil || n.FormatOf(spec.ControlShard) < ledger.Format5 {
		return nil
	}
	if err = n.checkChoice(ctx, id, RetryChoice{}); err == nil {
		_, err = n.decideRunRetry(ctx, t, false)
	}
	if e := problem.FromOrNil(err); e != nil && e.Code == "retry_needs_choice" {
		return e
	}
	return nil
}

// retryUndo continues a task's failed rollback.
func (n *Tasks) retryUndo(ctx context.Context, t *api.Task, call retryCall) (api.Task, error) {
	id, err := n.failedUndo(t)
	if err == nil {
		err = n.rememberRetry(ctx, call, task.RetryRequest{Next: id, OnlyNext: true})
	}
	if err != nil {
		return api.Task{}, err
	}
	return n.retryAlone(ctx, call.on(id), "", task.RetryRequest{})
}

// failedUndo returns the undo task at which a rollback has stopped.
func (n *Tasks) failedUndo(t *api.Task) (ledger.TaskID, error) {
	id, err := n.TaskID(t.TaskID)
	if err != nil || !cause.UndoBlocked.Matches(t.CauseCode, t.LastError) {
		return n.TaskID(t.RollbackTaskID)
	}
	return id, problem.Refused(ledger.Outcome{Code: ledger.BadState, State: ledger.StateFailed}, id).
		WithHint("its rollback has no task to retry; undo the step by hand, then run `quorate task resolve %s --as rolled-back --evidence TEXT`", id)
}

func (n *Tasks) retryWithWorkflow(ctx context.Context, t *api.Task, call retryCall, choice RetryChoice) (api.Task, error) {
	w, err := n.workflowOf(ctx, *t, call.id)
	if err == nil {
		err = n.followRetry(ctx, &w)
	}
	switch {
	case err != nil:
		return api.Task{}, err
	case w.passedBy != "" && !choice.Force:
		return api.Task{}, w.errPassed(t)
	case w.passedBy != "", w.root == call.id:
		return n.retryAlone(ctx, call, choice.FromStep, task.RetryRequest{})
	case w.retrying:
		return *t, n.rememberRetry(ctx, call, task.RetryRequest{})
	}
	if err := n.checkTree(ctx, w.root, call.id); err != nil {
		return api.Task{}, err
	}
	run, err := n.decideRootRetry(ctx, t, w.root)
	if err != nil {
		return api.Task{}, err
	}
	if w.rolledBack && choice.FromStep != "" {
		return api.Task{}, problem.RetryNeedsChoice.TaskErrorf(t.TaskID, "the work before task %s was undone, so it cannot run from one of its own steps", t.TaskID).
			WithHint("run `quorate task retry %s`", w.root)
	}
	request := task.RetryRequest{Next: w.root, ForChild: true, OnlyNext: w.rolledBack}
	if w.rolledBack { // the task must wait for the steps before it
		err = n.rememberRetry(ctx, call, request)
	} else {
		*t, err = n.retryAlone(ctx, call, choice.FromStep, request)
	}
	if err != nil {
		return api.Task{}, err
	}
	root, err := n.retryRoot(ctx, call.on(w.root), run)
	if err != nil || w.rolledBack {
		return root, err
	}
	return *t, nil
}

// retryRoot retries the workflow that a descendant's failure has ended.
func (n *Tasks) retryRoot(ctx context.Context, call retryCall, run runRetry) (api.Task, error) {
	return n.commitRetry(ctx, call, run.wrap(&task.RetryForChild{Retry: task.Retry{ID: call.id, By: call.by}}), task.RetryRequest{})
}

// retryTarget applies the checks of [Tasks.Retry] to a failed task, and returns the single task whose retry covers it,
// so that no interruption leaves a workflow half retried. It returns zero if that task is running again.
func (n *Tasks) retryTarget(ctx context.Context, t *api.Task, id ledger.TaskID) (ledger.TaskID, error) {
	if t.Role == task.RoleVerify.String() {
		return id, nil
	}
	if stoppedInRollback(t) {
		return n.failedUndo(t)
	}
	if t.StepCount > 0 {
		if err := n.checkChoice(ctx, id, RetryChoice{}); err != nil {
			return id, err
		}
	}
	w, err := n.workflowOf(ctx, *t, id)
	if err == nil {
		err = n.followRetry(ctx, &w)
	}
	switch {
	case err != nil:
		return id, err
	case w.passedBy != "":
		return id, w.errPassed(t)
	case w.root == id:
		return id, nil
	case w.retrying:
		return ledger.TaskID{}, nil
	}
	return w.root, n.checkTree(ctx, w.root, id)
}

// workflow describes the ancestors of a failed task.
type workflow struct {
	root       ledger.TaskID // the topmost task that the failure has ended, or the task itself
	rolledBack bool          // an ancestor has undone its steps
	retrying   bool          // root is running again, and will retry the task
	passedBy   string        // the ancestor that has gone past the failure
	copied     *api.Task     // root, if it is a link's copy
}

func (w *workflow) errPassed(t *api.Task) error {
	if w.copied != nil {
		t = w.copied
	}
	if state, _ := ledger.ParseState(t.State); IsCopy(t) || isFailedCopy(state, t.CreatedByStep, t.SubmittedBy) {
		return problem.FailureHandled.TaskErrorf(t.TaskID, "task %s is a copy of a task in a linked cluster, and %s", t.TaskID, WhyOriginalStays).
			WithHint("retry the original in that cluster, with the key or ID %q; that runs this copy again; only if the original was neither undone nor replaced, --force runs the copy alone", t.IdempotencyKey)
	}
	return problem.FailureHandled.TaskErrorf(t.TaskID, "workflow %s has gone past the failure of task %s, or no longer needs the task", w.passedBy, t.TaskID).
		WithHint("see `quorate task why %s`; only if no other step has replaced this task, run it alone with --force", w.passedBy)
}

func (n *Tasks) workflowOf(ctx context.Context, t api.Task, id ledger.TaskID) (workflow, error) {
	w := workflow{root: id}
	for t.CreatedByStep && !w.retrying {
		if IsCopy(&t) { // its parent is only a carrier
			w.copied = &t
			if !OriginalFollows(&t) {
				w.passedBy = t.ParentTaskID
			}
			return w, nil
		}
		parent, err := n.TaskID(t.ParentTaskID)
		if err != nil {
			return w, err
		}
		own, err := n.RetryPlan(ctx, w.root)
		if err != nil {
			return w, err
		}
		plan, err := n.RetryPlan(ctx, parent)
		attached := own.Awaited || t.UndoCause == "completed" || slices.Contains(plan.Attached, w.root)
		if err != nil || !attached {
			return w, err
		}
		if plan.RollingBack {
			return w, problem.Refused(ledger.Outcome{Code: ledger.BadState, State: ledger.StateRollingBack}, parent)
		}
		if !slices.Contains(plan.Children, w.root) && !slices.Contains(plan.Pending, w.root) {
			w.passedBy = t.ParentTaskID
			return w, nil
		}
		if t, err = n.readTask(ctx, parent); err != nil {
			return w, err
		}
		if !t.CreatedByStep && (t.State == "cancelled" || t.UndoCause == "cancelled") { // only its own retry takes that back
			w.passedBy = t.TaskID
			return w, nil
		}
		w.root = parent
		w.retrying = t.CompletedAt == nil
		w.rolledBack = w.rolledBack || t.UndoCause != "" || !slices.Contains(plan.Children, id)
		id = parent
	}
	return w, nil
}

// checkChoice rejects a retry or fork without a choice, if the task or a failed child of it needs one.
func (n *Tasks) checkChoice(ctx context.Context, id ledger.TaskID, choice RetryChoice) error {
	if choice.Force || n.FormatOf(spec.ControlShard) < ledger.Format5 {
		return nil
	}
	if choice.FromStep == "" {
		return n.checkTree(ctx, id, ledger.TaskID{})
	}
	plan, err := n.RetryPlan(ctx, id)
	if effect := plan.Standing[choice.FromStep]; effect != "" {
		e := choiceFor(id.String(), &plan)
		e.Detail += fmt.Sprintf("; a retry from %q would not repeat the effect %q", choice.FromStep, effect)
		return e
	}
	return err
}

// checkTree implements checkChoice. It skips the descendant about which the caller has decided.
func (n *Tasks) checkTree(ctx context.Context, id, decided ledger.TaskID) error {
	seen := map[ledger.TaskID]bool{id: true, decided: true}
	for queue := []ledger.TaskID{id}; len(queue) > 0; queue = queue[1:] {
		plan, err := n.RetryPlan(ctx, queue[0])
		if err != nil {
			return err
		}
		if e := choiceFor(queue[0].String(), &plan); e != nil {
			return e
		}
		for _, child := range plan.Children {
			if !seen[child] {
				seen[child] = true
				queue = append(queue, child)
			}
		}
	}
	return nil
}

// choiceFor returns the error that asks for a choice about a task's retry, or nil if it needs none.
func choiceFor(id string, p *task.RetryPlan) *api.Error {
	const ifUndone = "submit the work again with new keys"
	switch {
	case !p.Retryable:
		return nil
	case len(p.Later) > 0:
		names := strings.Join(p.Later[:min(len(p.Later), maxNamedSteps)], ", ")
		if len(p.Later) > maxNamedSteps {
			names += fmt.Sprintf(" and %d more", len(p.Later)-maxNamedSteps)
		}
		e := problem.RetryNeedsChoice.TaskErrorf(id, "after step %q of task %s had failed, these steps ran: %s", p.Failure, id, names)
		if p.Unlocked != "" {
			e.Detail += fmt.Sprintf("; the task has also lost the lock under which it saved step %q", p.Unlocked)
		}
		if p.Kept {
			return e.WithHint("if they undid earlier work, %s; otherwise `quorate task retry %s --force` keeps all steps, and --from-step %q repeats the failed one in addition to their effects", ifUndone, id, p.Failure)
		}
		return e.WithHint("if they undid earlier work, %s; if that work still stands, run `quorate task retry %s --force`", ifUndone, id)
	case p.Unbound != "":
		return problem.RetryNeedsChoice.TaskErrorf(id, "undo step %q of task %s does not name exactly one saved step, so it is unknown what it undid", p.Unbound, id).
			WithHint("if `quorate task steps` marks all finished work that it undid as undone, run `quorate task retry %s --force`; otherwise %s", id, ifUndone)
	case p.Callback.Callback != "":
		return errCallbackConflict(id, p.Callback)
	case p.Unlocked != "":
		return problem.RetryNeedsChoice.TaskErrorf(id, "task %s has lost the lock under which it saved step %q, so the steps of that block may be stale", id, p.Unlocked).
			WithHint("`quorate task retry %s --from-step %q` runs the block again; --force keeps its saved steps", id, p.Unlocked)
	}
	return nil
}

// RetryPlan reads the plan of a task's retry. It needs ledger format 5.
func (n *Tasks) RetryPlan(ctx context.Context, id ledger.TaskID) (task.RetryPlan, error) {
	return route.OnLeader(ctx, n.Router, id.Shard(), route.MethodRetryPlan, id, n.retryPlanHere)
}

func (n *Tasks) retryPlanHere(ctx context.Context, id ledger.TaskID) (plan task.RetryPlan, err error) {
	m, err := n.CurrentShard(ctx, id.Shard())
	if err != nil {
		return plan, err
	}
	m.View(func(t *task.Tasks) { plan, err = t.RetryPlan(id) })
	if err != nil {
		return plan, problem.Internal(err)
	}
	return plan, nil
}

// retryAlone retries one task. If step is not empty, that step and the later ones run again.
func (n *Tasks) retryAlone(ctx context.Context, call retryCall, step string, q task.RetryRequest) (api.Task, error) {
	if step != "" {
		if err := n.RequireFormat(ctx, ledger.Format3, "from_step"); err != nil {
			return api.Task{}, err
		}
	}
	return n.commitRetry(ctx, call, call.command(step), q)
}

func (n *Tasks) commitRetry(ctx context.Context, call retryCall, c ledger.Command, q task.RetryRequest) (api.Task, error) {
	id := call.id
	if err := n.mayRetry(ctx, id); err != nil {
		return api.Task{}, err
	}
	t, err := n.withinQuota(ctx, id, func() (api.Task, error) { return n.change(ctx, id, call.once(c, q)) })
	run, isRun := c.(*task.RetryRun)
	switch e := problem.FromOrNil(err); {
	case e != nil && e.Code == "retry_needs_choice":
		return t, errNewState(id)
	case e == nil || e.Code != "bad_state":
	case isRun && run.OnNewState == task.RefuseOnNewState && isTerminal(e.State) && e.State != "completed":
		return t, errNewState(id)
	case slices.Contains([]string{"failed", "cancelled", "timed_out"}, e.State):
		e.Detail += ": it was erased, its rollback failed, or it belongs to a rollback or check that is over"
		return t, e.WithHint("submit a new task, or resolve a failed rollback with `quorate task resolve`")
	case e.State == "completed":
		return t, e.WithHint("a result is final; run a copy with `quorate task fork %s --from-step NAME`", id)
	default:
		if now, err := n.readTask(ctx, id); err == nil && now.Retrying() {
			return t, e.WithHint("the task retries by itself: %s", now.NextAttempt())
		}
	}
	return t, err
}

// Dismiss takes a task off the list of dead letters.
func (n *Tasks) Dismiss(ctx context.Context, id, reason string) (api.Task, error) {
	tid, by, err := n.taskAndCaller(ctx, id)
	if err == nil {
		err = n.RequireFormat(ctx, ledger.Format5, "dismissing a dead letter")
	}
	if err != nil {
		return api.Task{}, err
	}
	return n.change(ctx, tid, &task.Dismiss{ID: tid, By: by, Reason: spec.SanitizeText(reason)})
}
