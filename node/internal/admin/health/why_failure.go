package health

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// whyEnded explains a finished task, and how to recover if it has not completed.
func (n *Health) whyEnded(ctx context.Context, w *api.Why, t *api.Task) {
	add := func(format string, args ...any) { w.Details = append(w.Details, fmt.Sprintf(format, args...)) }
	w.Summary = withError("ended: "+t.State, t)
	guarded := n.FormatOf(spec.ControlShard) >= ledger.Format5 // an unsafe retry is refused
	undone := t.State == "rolled_back" && t.UndoCause != ""
	if undone {
		add("its steps were undone because %s", undoReasons[t.UndoCause])
	}
	w.Details = append(w.Details, n.skippedUndos(ctx, t)...)
	var choice *api.Error
	if t.RunKey != "" && t.State != "completed" {
		choice = n.tasks.RetryRefusal(ctx, t)
	}
	switch {
	case t.State == "completed":
	case t.RollbackFailed && cause.UndoBlocked.Matches(t.CauseCode, t.LastError):
		add("undo that step by hand, then continue the rollback with: quorate task resolve %s --as rolled-back --evidence TEXT", t.TaskID)
	case t.RollbackFailed && t.UndoCause != "":
		add("its rollback stopped at task %s, so some steps are not undone: quorate task why %[1]s", t.RollbackTaskID)
		add("after you have fixed the cause, quorate task retry %s retries that task and continues the rollback", t.TaskID)
	case t.RollbackFailed:
		add("its rollback failed; undo the effect by hand, then run: quorate task resolve %s --as rolled-back --evidence TEXT", t.TaskID)
		if t.RollbackTaskID != "" {
			add("or fix the cause, and run the rollback again: quorate task retry %s", t.TaskID)
		}
	case t.Role == "rollback":
		add("it belongs to the rollback of another task: quorate task why %s", t.AboutTaskID)
	case tasks.OriginalFollows(t):
		add("it is the copy of task %s in a linked cluster; a successful retry completes that task too, unless it was cancelled or deleted: quorate task retry %s", t.Provenance.Original, t.TaskID)
	case tasks.IsCopy(t):
		add("it is the copy of a task in a linked cluster, and %s; retry the original there", tasks.WhyOriginalStays)
	case t.CreatedByStep && !t.DeadLetter:
		add("%s", n.describeWorkflow(ctx, t.ParentTaskID))
	case endedByDependency(t):
		w.Details = append(w.Details, n.whyDependencyFailed(ctx, t)...)
	case choice != nil:
		add("its retry needs a choice: %s", choice.Detail)
		add("%s", choice.Hint)
	case undone:
		add("quorate task retry %s runs it again from the first undone step, and repeats the undone effects under new keys", t.TaskID)
	case t.State == "failed" && t.StepCount > 0 && !guarded:
		add("quorate task retry %s repeats the steps that ended it; check first that no later step has refunded earlier work", t.TaskID)
	case t.State == "failed" && t.StepCount > 0:
		add("quorate task retry %s repeats the steps and children that ended it, and reuses the other saved steps; it asks first if steps ran after the failure", t.TaskID)
		add("if other steps ran after the failure, that command names them and changes nothing")
	case t.State == "failed" && t.Attempts > 0:
		add("after you have fixed the cause, run it again: quorate task retry %s", t.TaskID)
	}
	w.Details = append(w.Details, n.whyDependentsFailed(ctx, t)...)
	w.Details = append(w.Details, n.whyCopyFailed(t)...)
	if t.DeadLetter && t.CreatedByStep && !tasks.IsCopy(t) { // it is detached, or it failed before format 5
		add("before a retry, check whether its workflow has handled the failure: quorate task steps %s", t.ParentTaskID)
	}
	if t.DeadLetter && !t.RollbackFailed && guarded {
		add("it is a dead letter; if it needs no retry, run: quorate task dismiss %s", t.TaskID)
	}
}

// skippedUndos describes the undos that a rollback has left to other workflows.
func (n *Health) skippedUndos(ctx context.Context, t *api.Task) (details []string) {
	if t.SkippedUndos == 0 {
		return nil
	}
	all, _ := n.steps.Outline(ctx, t.TaskID) // on error, omit the details
	for _, s := range all {
		if s.SharedWith != "" && len(details) < maxAwaitedShown {
			details = append(details, fmt.Sprintf("the undo of step %q was skipped, because task %s relies on the same work or has undone it",
				strings.Replace(s.Name, api.UndoSuffix, "", 1), s.SharedWith))
		}
	}
	return details
}

func withError(summary string, t *api.Task) string {
	if t.LastError == "" {
		return summary
	}
	return summary + ": " + t.LastError
}

// describeWorkflow points from a child that has not completed to its parent.
func (n *Health) describeWorkflow(ctx context.Context, id string) string {
	parent, err := n.tasks.Task(ctx, id, 0)
	switch {
	case err != nil:
		return "it is a step of workflow " + id
	case parent.State == "completed":
		return "its workflow " + id + " has completed without it, so it needs no retry"
	}
	return fmt.Sprintf("it is a step of a workflow in the state %s: quorate task why %s", parent.State, id)
}

// undoReasons describes each value of [api.Task.UndoCause].
var undoReasons = map[string]string{
	"failed":    "it failed",
	"cancelled": "it was cancelled",
	"timed_out": "it timed out",
	"completed": "its workflow or a caller asked for it",
}

// whyRollingBack explains the progress of a rollback, and what it waits for.
func (n *Health) whyRollingBack(ctx context.Context, w *api.Why, t *api.Task) {
	switch {
	case t.Role == "saga":
		w.Summary = fmt.Sprintf("is rolling back its session: %d of %d steps", t.StepsDone, len(t.Steps))
	case t.UndoCause == "":
		w.Summary = "is being rolled back by " + t.RollbackTaskID
	default:
		w.Summary = withError("is undoing its steps because "+undoReasons[t.UndoCause], t)
		w.Details = append(n.rollbackWaits(ctx, t), fmt.Sprintf("undo steps that have not started: %d", t.Undos))
	}
}

// rollbackWaits describes the tasks that must finish before the next undo step starts.
func (n *Health) rollbackWaits(ctx context.Context, t *api.Task) (details []string) {
	if t.RollbackTaskID != "" {
		undo, err := n.tasks.Task(ctx, t.RollbackTaskID, 0) // on error, omit the detail
		if err == nil && undo.CompletedAt == nil {
			return []string{withError(fmt.Sprintf("it waits for %s:%s, which is %s", undo.Action, undo.Target, undo.State), &undo), "see the undo task: quorate task why " + undo.TaskID}
		}
	}
	all, _ := n.steps.Outline(ctx, t.TaskID) // on error, omit the details
	for _, s := range all {
		running := s.Kind == api.StepChild && s.State == api.StepOpen && s.TaskID != ""
		if running && len(details) < maxAwaitedShown {
			details = append(details, fmt.Sprintf("it waits for child %q to end: quorate task why %s", s.Name, s.TaskID))
		}
	}
	if len(details) > 0 {
		return details
	}
	for _, f := range []api.TaskFilter{{States: []string{"rolling_back"}}, {RollbackFailed: true}} {
		f.FleetID, f.ParentTaskID, f.Limit = t.FleetID, t.TaskID, maxAwaitedShown
		page, _ := n.tasks.Tasks(ctx, f) // on error, omit the details
		for _, child := range page.Tasks {
			details = append(details, fmt.Sprintf("it waits for the rollback of a child, which is %s: quorate task why %s", child.State, child.TaskID))
		}
	}
	return details
}

// describeBackoff describes the sleep between two tries of a step.
func describeBackoff(s *api.Step) string {
	name, try, _ := strings.Cut(s.Name, "/!try")
	return fmt.Sprintf("the next try of step %q at %s (try %s failed: %s)", name, s.DueAt.Format(time.RFC3339), try, s.Error)
}

// waitsForCode reports whether a task is queued because its last worker could not replay its steps.
func waitsForCode(t *api.Task) bool {
	queued := t.State == "ready" || t.State == "submitted" && !t.Suspended
	mismatched := cause.Unreadable.Matches(t.CauseCode, t.LastError)
	begun := t.StepCount > 0 || t.Revision > 0
	return queued && mismatched && begun
}

// whyMismatched explains a task that waits for a worker with matching code.
func whyMismatched(w *api.Why, t *api.Task) {
	if !waitsForCode(t) {
		return
	}
	w.Summary = withError("waits for a worker whose code matches its saved steps", t)
	w.Details = append(w.Details, "deploy the code that saved the steps, and the task continues by itself",
		"or run the changed step and all later steps again: quorate task retry "+t.TaskID+" --from-step NAME",
		"an effect that the new code requests with another input or key can then happen a second time")
	if t.Revision > 0 {
		w.Details = append(w.Details, fmt.Sprintf("the run has revision %d, also after a retry; only a handler that declares at least that revision runs it", t.Revision))
	}
}

// checkMismatches reports a task that waits for matching code. The ledger has no index of them, so it reads only the
// oldest and the newest delayed tasks.
func (n *Health) checkMismatches(ctx context.Context, c *api.Cluster, add route.AddCheck) {
	if c.Tasks["submitted"] == 0 {
		return
	}
	caller := api.CallerOf(ctx)
	for _, f := range []api.TaskFilter{{Last: api.MaxPage, Brief: true}, {Limit: api.DefaultPage}} {
		f.FleetID, f.States, f.Partial = caller.Fleet, []string{"submitted"}, true
		page, _ := n.tasks.Tasks(ctx, f) // other checks report unavailable shards
		for _, t := range page.Tasks {
			if waitsForCode(&t) && caller.Sees(t.FleetID) {
				add.In(t.FleetID)(route.LayerExecution, "worker code", route.CheckWarn, "see the step that differs: quorate task why "+t.TaskID, "a run of %s:%s waits for a worker whose code matches its saved steps", t.Action, t.Target)
				return
			}
		}
		if len(page.Tasks) >= c.Tasks["submitted"] {
			return
		}
	}
}
