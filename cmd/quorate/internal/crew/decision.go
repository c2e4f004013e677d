package crew

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client"
)

// wakeDecided resumes the suspended tasks that a person has accepted or closed. Their questions stay
// unanswered, because a runner of an earlier release would pay for a turn after any answer.
func (r *runner) wakeDecided(tasks []api.Task) {
	for i := range tasks {
		if t := &tasks[i]; t.Suspended && backlog.StateOf(t).Pending != nil {
			if _, err := r.Client.Retry(r.alive, t.TaskID); err != nil {
				r.say("%s  cannot be resumed now: %v", t.TaskID, err)
			}
		}
	}
}

// decided carries out a person's pending decision. It returns false if the phase is to continue.
func (j *job) decided(ctx context.Context) (bool, error) {
	steps, err := j.Client.AllSteps(ctx, j.attempt.ID)
	if err != nil {
		return true, client.Release(err, time.Second)
	}
	d := backlog.DecisionIn(steps, j.attempt.ID, j.Round)
	if d == nil {
		return false, nil
	}
	if slices.ContainsFunc(steps, func(s api.Step) bool { return s.Name == j.QuestionStep && s.State == api.StepOpen }) {
		withdrawal := api.StepsRequest{AgentID: j.attempt.AgentID, Epoch: j.attempt.Epoch, Withdrawn: []string{j.QuestionStep}}
		if _, err := j.Client.SaveSteps(ctx, j.attempt.ID, withdrawal); err != nil {
			return true, err
		}
	}
	j.endApproval(ctx)
	if d.Verb == backlog.Close {
		return true, j.close(ctx, d.By)
	}
	return true, j.accept(ctx, d)
}

// close completes the task without a merge, and keeps its branch.
func (j *job) close(ctx context.Context, by string) error {
	if j.Phase == backlog.PhaseMerge { // a cancelled merge may have moved the target
		if commit, err := j.commitOf(ctx, j.State.Into, j.Base, j.attempt.ID); err != nil {
			return err
		} else if commit != "" {
			return j.merged(ctx, mergeResult{Commit: commit})
		}
	}
	j.note("closed by %s", by)
	j.result = &backlog.Result{ClosedBy: by, Cost: j.Cost, Summary: j.Summary, Change: j.Change}
	return nil
}

// checkClosed is the gate of a closed task: the person whom the result names must have closed it.
func (r *runner) checkClosed(ctx context.Context, task string, res backlog.Result) (verdict, error) {
	steps, err := r.Client.AllSteps(ctx, task)
	if d := backlog.DecisionIn(steps, task, 0); d == nil || d.Verb != backlog.Close || d.By != res.ClosedBy || res.Commit != "" {
		return verdict{Reason: "the result matches no decision; close the task with quorate crew close"}, err
	}
	notify(r.changed)
	return verdict{Passed: true}, err
}

// accept queues the accepted commit for the merge. If the task's branch has moved to another commit, it asks
// again: that one was not accepted, and the older one may lack a person's correction.
func (j *job) accept(ctx context.Context, d *backlog.Decision) error {
	w := j.change()
	w.Commit = d.Commit
	if err := j.Repo.Fetch(ctx, w); err != nil {
		return err
	}
	latest, err := j.Repo.Latest(ctx, w)
	if err != nil {
		return err
	}
	if latest != j.Commit {
		j.Branch, j.Commit, j.Store = repo.Branch(j.attempt.ID), latest, j.Repo.Clone
	}
	if err := j.inspect(ctx); err != nil {
		return err
	}
	if latest != d.Commit {
		return j.ask(ctx, "The task's branch has changes that "+d.By+" did not accept. Review it, and accept it again.")
	}
	if marked, err := j.markedFiles(ctx); err != nil {
		return err
	} else if len(marked) > 0 {
		j.Conflicts = marked
		return j.ask(ctx, "The accepted change has conflict markers in "+listOf(marked)+". Remove them with `quorate crew open "+j.attempt.ID+"`, or reply.")
	}
	j.note("accepted by %s", d.By)
	j.Accepted = true
	j.Change.AcceptedBy = d.By
	j.Conflicts, j.Unmarked, j.Feedback, j.Repairs = nil, nil, "", 0
	return j.enter(ctx, backlog.PhaseMerge)
}

// markedFiles returns the files to which the change adds conflict markers. A person's edits can add some
// outside j.Conflicts.
func (j *job) markedFiles(ctx context.Context) ([]string, error) {
	marked, err := j.Repo.Unresolved(ctx, j.Commit, []string{"."})
	before, baseErr := j.Repo.Unresolved(ctx, j.Base, marked)
	return slices.DeleteFunc(marked, func(f string) bool {
		return slices.Contains(before, f) && !slices.Contains(j.Conflicts, f)
	}), errors.Join(err, baseErr)
}
