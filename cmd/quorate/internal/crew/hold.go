package crew

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/board"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/inspect"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
)

// A change with flags waits for a person. Its flags are computed again before each merge request, because
// a person, a recovery or an older release may have changed the branch. An acceptance covers only the
// flags that the change had at that time, and ends with the next turn.

// maxFlags limits the flags that a change lists. One more counts the rest.
const maxFlags = 50

// flagStash is the kind of flag for work in a task's stash. Its path is the clone that has the stash.
const flagStash = "stash"

// describe returns the diffstat and the flags of a task's work. s is the task's state before the inspection.
func (r *runner) describe(ctx context.Context, w repo.Work, s *backlog.State) (*backlog.Change, error) {
	if err := r.Repo.Fetch(ctx, w); err != nil {
		return nil, err
	}
	files, err := r.Repo.Files(ctx, w)
	if err != nil {
		return nil, err
	}
	earlier := cmp.Or(s.Change, &backlog.Change{Flags: unfinishedFlags(unfinishedIn(s.Summary))})
	dropped, known := r.Repo.Dropped(ctx, w.Task, w.Commit)
	c := &backlog.Change{Files: len(files)}
	for _, f := range earlier.Flags {
		otherStash := f.Kind == flagStash && f.Path != r.Repo.Clone
		otherDropped := f.Kind == backlog.FlagDropped && !known
		if f.Kind == backlog.FlagUnfinished || otherStash || otherDropped { // the diff cannot show these
			c.Flags = append(c.Flags, f)
		}
	}
	stash, err := r.Repo.Stashes(ctx, w.Task)
	if err != nil {
		return nil, err
	}
	for _, entry := range stash {
		detail := fmt.Sprintf("the change lacks work that the agent stashed; reply to have it restored, or get it with `git stash apply %.12s`", entry.Commit)
		c.Flags = append(c.Flags, backlog.Flag{Kind: flagStash, Path: r.Repo.Clone, Detail: detail})
	}
	c.Flags = append(c.Flags, inspect.Flags(files, r.Repo.Project(ctx, w.Base, r.Test))...)
	for _, p := range dropped {
		c.Flags = append(c.Flags, backlog.Flag{Kind: backlog.FlagDropped, Path: p, Detail: "not committed, because it is ignored or in .worktreeinclude; saved in " + r.Repo.DroppedDir(w.Task)})
	}
	if more := len(c.Flags) - maxFlags; more > 1 {
		c.Flags = append(c.Flags[:maxFlags], backlog.Flag{Kind: c.Flags[maxFlags].Kind, Detail: fmt.Sprintf("%d more flags", more)})
	}
	c.Flags = append(c.Flags, latestWarnings(earlier.Flags)...)
	for i, f := range c.Flags { // as they return from a checkpoint
		c.Flags[i].Path, c.Flags[i].Detail = strings.ToValidUTF8(f.Path, "?"), strings.ToValidUTF8(f.Detail, "?")
	}
	for i, f := range files {
		c.Added += f.Added
		c.Deleted += f.Deleted
		if i < backlog.MaxStats {
			c.Stats = append(c.Stats, f.FileStat)
		}
	}
	if !slices.ContainsFunc(c.Flags, func(f backlog.Flag) bool { return !slices.Contains(earlier.Flags, f) }) {
		c.AcceptedBy = earlier.AcceptedBy
	}
	return c, nil
}

// inspect brings j.Change up to date with j.Commit.
func (j *job) inspect(ctx context.Context) error {
	c, err := j.describe(ctx, j.change(), &j.State)
	j.Change = cmp.Or(c, j.Change)
	return err
}

// attachDiff adds an excerpt of the patch for the person who decides. The next inspection removes it.
func (j *job) attachDiff(ctx context.Context) {
	if j.Change == nil || j.Change.Files == 0 || j.Change.Diff != "" {
		return
	}
	diff, err := j.Repo.Excerpt(ctx, j.change(), j.Change.Flags)
	if err != nil { // the checkpoint must still be saved, as when the work is in another clone
		diff = "(the diff could not be read; review the branch " + j.Branch + ")"
	}
	j.Change.Diff = diff
}

// ChangeAt returns a task's change with its diff, as of a commit that may have a person's edits. It keeps the
// stored flags, because only a run knows the test command.
func ChangeAt(ctx context.Context, clone *repo.Repo, t *api.Task, commit string) (*backlog.Change, error) {
	s := backlog.StateOf(t)
	w := repo.Work{Task: t.TaskID, Branch: s.Branch, Commit: commit, Base: s.Base}
	r := &runner{Config: Config{Repo: clone}}
	c, err := r.describe(ctx, w, &s)
	if err != nil {
		return nil, err
	}
	for _, f := range cmp.Or(s.Change, c).Flags {
		if !slices.Contains(c.Flags, f) {
			c.Flags = append(c.Flags, f)
		}
	}
	c.Diff, err = clone.Excerpt(ctx, w, c.Flags)
	return c, err
}

func unfinishedFlags(reason string) []backlog.Flag {
	if reason == "" {
		return nil
	}
	return []backlog.Flag{{Kind: backlog.FlagUnfinished, Detail: reason}}
}

// setUnfinished records why the last turn has not finished the task, or with "" that it has.
func (j *job) setUnfinished(reason string) {
	others := slices.DeleteFunc(j.Change.Flags, func(f backlog.Flag) bool { return f.Kind == backlog.FlagUnfinished })
	j.Change.Flags = append(unfinishedFlags(reason), others...)
}

func (j *job) suspect() bool {
	return slices.ContainsFunc(j.Change.Flags, holds) && j.Change.AcceptedBy == ""
}

// hold asks a person about the change's flags.
func (j *job) hold(ctx context.Context) error {
	tip, _ := j.Repo.Tip(ctx, j.Config.Into) // the question must be asked even while the remote is down
	lines := []string{board.HoldHeading(j.Config.Into, j.Repo.OnTarget(ctx, j.change(), tip))}
	for _, f := range j.Change.Flags {
		lines = append(lines, "- "+strings.TrimPrefix(f.Path+": "+f.Detail, ": "))
	}
	if j.Summary != "" {
		lines = append(lines, "The agent's last message: "+j.Summary)
	}
	return j.ask(ctx, strings.Join(lines, "\n"))
}

// admit reports whether the change may be published for its merge. If not, it has chosen the next phase.
func (j *job) admit(ctx context.Context) (admitted bool, err error) {
	commit, err := j.commitOf(ctx, j.State.Into, j.Base, j.attempt.ID)
	if err != nil {
		return false, err
	}
	if commit != "" { // it is too late to hold it
		return false, j.merged(ctx, mergeResult{Commit: commit})
	}
	j.Merged = ""
	j.endApproval(ctx)
	if err := j.inspect(ctx); err != nil {
		return false, err
	}
	if j.suspect() {
		return false, j.hold(ctx)
	}
	return true, nil
}

// checkPublishable returns an error if the work must not be pushed without a person's acceptance.
func checkPublishable(ctx context.Context, r *repo.Repo, w repo.Work) error {
	if r.Remote == "" {
		return nil
	}
	files, err := r.Files(ctx, w)
	if flags := inspect.Unpublishable(files); len(flags) > 0 {
		return errors.New(flags[0].Path + ": " + flags[0].Detail)
	}
	return err
}
