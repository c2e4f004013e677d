package crew

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api/backlog"
)

// A warning says that a change may be incomplete. It is a flag that does not hold the change, because its
// cause may be the user's own work. It stays in the report after the merge.
const flagWarning = "warning"

// maxWarnings limits a change's warnings. The task's log has the older ones.
const maxWarnings = 10

func holds(f backlog.Flag) bool { return f.Kind != flagWarning }

// latestWarnings returns the last warnings among flags.
func latestWarnings(flags []backlog.Flag) []backlog.Flag {
	warnings := slices.DeleteFunc(slices.Clone(flags), holds)
	return warnings[max(0, len(warnings)-maxWarnings):]
}

// warn prints a warning, and adds it to the task's change.
func (j *job) warn(format string, args ...any) {
	f := backlog.Flag{Kind: flagWarning, Detail: strings.ToValidUTF8(fmt.Sprintf(format, args...), "?")}
	if j.Change == nil {
		j.Change = &backlog.Change{Flags: unfinishedFlags(unfinishedIn(j.Summary))}
	}
	if !slices.Contains(j.Change.Flags, f) {
		j.Change.Flags = append(j.Change.Flags, f)
		j.note("warning: %s", f.Detail)
	}
}

// watchCheckout starts to look for edits in the user's checkout. An unreadable checkout must not stop a task.
func (j *job) watchCheckout(ctx context.Context) {
	if err := j.Repo.WatchCheckout(ctx, j.attempt.ID); err != nil {
		j.note("cannot read your checkout: %v", err)
	}
}

// warnOfOutsideWork reports the work that the saved turn may have left outside its change.
func (j *job) warnOfOutsideWork(ctx context.Context) {
	if files, err := j.Repo.CheckoutEdits(ctx, j.attempt.ID); err != nil {
		j.warn("cannot tell whether the agent edited your checkout: %s", firstLine(err.Error()))
	} else if len(files) > 0 {
		j.warn("files in your checkout changed during the turn; if the agent edited them, this change lacks those edits: %s", listOf(files))
	}
	if branches := j.tree.StrayBranches(); len(branches) > 0 {
		j.warn("this change lacks the agent's commits on other branches: %s", listOf(branches))
	}
}

// restoreBase repairs a history from which the agent has dropped commits of the target, or warns of it.
func (j *job) restoreBase(ctx context.Context) error {
	if len(j.Conflicts) > 0 { // the agent may have aborted the merge of the base
		return nil
	}
	w, based, err := j.tree.RestoreBase(ctx, j.change())
	if err != nil {
		return err
	}
	j.Branch = w.Branch
	j.Commit = w.Commit
	if !based {
		j.warn("the agent dropped commits of %s from its history; their changes stay, even if it meant to undo them", j.Config.Into)
	}
	return nil
}
