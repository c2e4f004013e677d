package crew

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/driver"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/api/text"
)

// work runs one turn of the task's author, saves its changes and chooses the next phase.
func (j *job) work(ctx context.Context) error {
	if j.Merged != "" { // only its result is outstanding
		return j.enter(ctx, backlog.PhaseMerge)
	}
	if err := j.checkTaskBudget(); err != nil {
		return err
	}
	working, cancel := within(ctx, j.working)
	defer cancel(nil)
	j.awaitResume(working, "")
	if err := j.takeSlot(working); err != nil {
		return err
	}
	author := j.slot.account
	if j.Agent != author.Name || j.Slot != j.slot.id() || cmp.Or(j.Subdir, ".") != j.startDir() {
		j.Agent, j.Slot, j.Conversation, j.Meter = author.Name, j.slot.id(), "", ""
	}
	j.Subdir = j.startDir()
	j.progress(ctx, j.slot.name, "preparing the worktree")
	prompt, err := j.prepare(working)
	if err != nil {
		return err
	}
	requests, err := j.openRequests(ctx)
	if err != nil {
		return err
	}
	// The conflicts must be on record before the worktree is claimed, or a crash would save their markers unnoticed.
	if err := j.save(ctx); err != nil {
		return err
	}
	// A failed task is retried just before its decision arrives.
	if decided, err := j.decided(ctx); decided {
		return err
	}
	j.watchCheckout(ctx)
	if err := j.tree.Claim(ctx, j.attempt.ID); err != nil {
		return err
	}
	if err := j.tree.Rewind(ctx, j.ApprovalCommit); err != nil {
		return err
	}
	out, stopped := j.turn(ctx, author, driver.Turn{Prompt: prompt, Conversation: j.Conversation, Meter: j.Meter})
	j.noteCommitMessage(out.Message)
	if err := j.saveWork(ctx); errors.Is(err, repo.ErrDamaged) {
		return j.sendBack(ctx, err.Error(), "The changes of your last turn could not be saved, and are no longer in the working directory.")
	} else if errors.Is(err, repo.ErrSubmodule) {
		return j.ask(ctx, "The task's other changes are saved, but "+err.Error()+". Push them to the submodule's remote, or say how to do without them.")
	} else if err != nil {
		return errors.Join(err, j.save(ctx)) // for the turn's cost
	}
	if out.Message != "" {
		j.Summary = text.Redact(summaryOf(out.Message))
	}
	j.noteDenials(out.Denied)
	if out.Status == driver.Forgotten && j.Conversation != "" {
		j.forgetConversation()
		return j.save(ctx)
	}
	if stopped != nil || out.Status != driver.Finished {
		return j.unfinished(ctx, author, out, stopped)
	}
	return j.judge(ctx, out, requests)
}

// prepare checks out the task's work, merges the target into it, and returns the turn's prompt.
func (j *job) prepare(ctx context.Context) (prompt string, err error) {
	tip, err := j.turnBase(ctx)
	if err != nil {
		return "", err
	}
	if j.Approval != "" { // the approved command must see the same files
		tip = j.Base
	}
	w := j.change()
	if w.Commit, err = j.Repo.Latest(ctx, w); err != nil {
		return "", err
	}
	w.Commit, w.Base = cmp.Or(w.Commit, tip), cmp.Or(w.Base, tip)
	var p promptParts
	if p.stash, err = j.Repo.Stashes(ctx, w.Task); err != nil {
		return "", err
	}
	if p.changed, err = j.Repo.Diff(ctx, w, "--stat=120"); err != nil {
		return "", err
	}
	if err := j.tree.Checkout(ctx, w.Commit, false); err != nil {
		return "", err
	}
	// Setup runs on the merged files, so that it installs what other tasks have added.
	conflicts, err := j.tree.Sync(ctx, w, tip)
	if err != nil {
		return "", err
	}
	if p.setupFailure, err = j.setUp(ctx, j.tree, j.slot.place, j.attempt); err != nil {
		return "", err
	}
	j.noteConflicts(conflicts)
	p.mergeReport = conflicts.Report
	j.Base, j.State.Into, j.Store, j.Branch = tip, j.Config.Into, cmp.Or(j.Store, j.Repo.Clone), cmp.Or(j.Branch, repo.Branch(w.Task))
	return j.workPrompt(p) + j.rulesPrompt(ctx), nil
}

// saveWork commits the worktree to the task's branch, and pushes that if there is a remote.
func (j *job) saveWork(ctx context.Context) error {
	branch, commit, saveErr := j.tree.Save(ctx)
	j.warnOfOutsideWork(ctx)
	if commit == "" {
		return saveErr
	}
	j.Branch, j.Commit, j.Store = branch, commit, j.Repo.Clone
	if saveErr == nil {
		saveErr = j.restoreBase(ctx)
	}
	if err := j.inspect(ctx); err != nil {
		return err
	}
	j.Change.AcceptedBy = "" // nobody has seen this turn's work
	var err error
	if j.suspect() {
		err = checkPublishable(ctx, j.Repo, j.change())
	}
	if err == nil {
		err = j.publish(ctx)
	}
	if err != nil && ctx.Err() == nil {
		j.note("its branch is only on this host for now: %s", firstLine(err.Error()))
	}
	return saveErr
}

// publish makes the task's commit available to the other hosts.
func (j *job) publish(ctx context.Context) error {
	if j.Store == j.Repo.Store {
		return nil
	}
	saved, acceptedBy := j.Commit, j.Change.AcceptedBy
	branch, err := j.push(ctx)
	if j.Commit != saved { // a formatter may have changed the diffstat, and moved the flagged lines
		err = cmp.Or(err, j.inspect(ctx))
		j.Change.AcceptedBy = acceptedBy
	}
	if err == nil {
		j.Branch, j.Store = branch, j.Repo.Store
	}
	return err
}

// maxDenied limits the denied tool calls that a checkpoint lists.
const maxDenied = 10

// noteDenials records denied tool calls for the reviewer and the report. They do not stop a task, because
// agents routinely work around them.
func (j *job) noteDenials(calls []string) {
	for _, call := range calls {
		if call = text.Redact(call); len(j.Denied) < maxDenied && !slices.Contains(j.Denied, call) {
			j.Denied = append(j.Denied, call)
			j.note("denied by the agent's permissions: %s", call)
		}
	}
}

// judge chooses the next phase after a turn that the agent has finished.
func (j *job) judge(ctx context.Context, out driver.Outcome, earlier []commandRequest) error {
	j.Feedback = ""
	pending, err := j.pendingCommand(ctx, earlier, out)
	if err != nil {
		return errors.Join(err, j.save(ctx))
	}
	unfinished := cmp.Or(pending, text.Redact(unfinishedIn(out.Message)))
	j.setUnfinished(unfinished)
	if question := questionIn(out); question != "" && pending == "" {
		return j.ask(ctx, question)
	}
	if unfinished != "" {
		return j.hold(ctx)
	}
	if resolved, err := j.checkConflicts(ctx, out.Message); !resolved {
		return err
	}
	switch {
	case j.suspect():
		return j.hold(ctx)
	case j.Change.Files == 0:
		question := "The agent changed no files. Its last message: " + cmp.Or(strings.TrimSpace(out.Message), "(none)")
		if len(out.Denied) > 0 {
			question += "\nIts permissions did not allow: " + listOf(out.Denied)
		}
		return j.ask(ctx, question)
	case len(j.Reviewers) > 0:
		return j.enter(ctx, backlog.PhaseReview)
	}
	return j.enter(ctx, backlog.PhaseMerge)
}

// unfinished handles a turn or a review that did not end normally. stopped is why the runner stopped it.
func (j *job) unfinished(ctx context.Context, a *account, out driver.Outcome, stopped error) error {
	if err := j.save(ctx); err != nil || stopped != nil {
		return cmp.Or(stopped, err)
	}
	reason := reasonOf(out)
	switch {
	case out.Status == driver.Limited:
		j.note("%s has reached its usage limit, and is paused until %s", a.Name, j.pool.pause(a, out.ResetsAt).Local().Format("Mon 15:04:05"))
	case out.Status == driver.Unauthorized:
		j.note("%s is not used again in this run: %s", a.Name, reason)
		if !j.pool.disable(a) || slices.Contains(j.Reviewers, a.Name) {
			j.abort(fmt.Errorf("%s is not logged in: %s", a.Name, reason))
		}
	case out.Status == driver.Capped && j.working.Err() != nil:
		return context.Cause(j.working)
	case out.Status == driver.Capped && j.TaskBudget > 0:
		return j.overBudget()
	case j.Phase == backlog.PhaseReview:
		return errors.New("the review failed: " + reason)
	default:
		return j.handleError(ctx, a, out)
	}
	return nil
}

// reasonOf returns why a turn did not finish, without secrets.
func reasonOf(out driver.Outcome) string { return text.Redact(cmp.Or(out.Reason, "it gave no reason")) }

// forgetConversation makes the author's next turn start a new conversation.
func (j *job) forgetConversation() {
	j.Conversation = ""
	j.Meter = ""
}

// listOf joins the first few names.
func listOf(names []string) string {
	const shown = 10
	if len(names) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return strings.Join(names, ", ")
}

func firstLine(s string) string {
	line, _, _ := strings.Cut(strings.TrimSpace(s), "\n")
	return line
}
