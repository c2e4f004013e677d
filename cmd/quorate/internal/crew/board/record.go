package board

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/git"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
)

// Record checks a backlog's tasks against a repository. It looks for each commit once.
type Record struct {
	repo     *repo.Repo // nil outside a checkout
	history  *repo.History
	branches map[string]string // by commit
}

// OpenRecord returns the Record of the checkout that contains dir. Outside one, it checks nothing.
func OpenRecord(ctx context.Context, dir string) *Record {
	r, err := repo.Open(ctx, dir, "")
	if err != nil {
		return &Record{}
	}
	return &Record{r, r.History(), map[string]string{}}
}

// Items is like [Items], but names the branch that has each merged change now.
func (r *Record) Items(ctx context.Context, tasks []api.Task) []backlog.Item {
	items := Items(tasks)
	for i := range items {
		it := &items[i]
		r.correctHold(ctx, it, &tasks[i])
		if r.repo == nil || it.Status != backlog.Merged || it.Commit == "" {
			continue
		}
		local := backlog.StateOf(&tasks[i]).Store == r.repo.Clone
		branch, known := r.branches[it.Commit]
		if !known {
			branch = it.Branch
			if local || r.repo.Has(ctx, it.Commit) {
				branch = r.history.Locate(ctx, it.TaskID, it.Commit, it.Branch)
			}
			r.branches[it.Commit] = branch
		}
		switch {
		case branch != "":
			it.Branch = branch
		case local:
			it.Detail = fmt.Sprintf("it was merged into %s, but its change was not found on any branch; restore it with `git cherry-pick %.12s`", it.Branch, it.Commit)
			it.Status, it.Branch = backlog.Dropped, ""
		default:
			it.Detail = strings.TrimSpace(it.Detail + "\nIts change was not found on any branch that this clone has fetched.")
		}
	}
	return items
}

const heldHeading = "The change is held:"

// HoldHeading returns the first line of the question about a change's flags. onTarget names those of the
// change's commits that the target already has, and which therefore cannot be held.
func HoldHeading(target, onTarget string) string {
	if onTarget == "" {
		return heldHeading
	}
	return fmt.Sprintf("The change has flags, but these of its commits are already on %s: %s", target, onTarget)
}

// correctHold replaces the heading of a held change whose commits have since reached a local target.
func (r *Record) correctHold(ctx context.Context, it *backlog.Item, t *api.Task) {
	flags, held := strings.CutPrefix(it.Detail, heldHeading)
	if !held || r.repo == nil {
		return
	}
	s := backlog.StateOf(t)
	if tip, _ := r.repo.Tip(ctx, s.Into); tip != "" { // without the target, the question stays as it was asked
		it.Detail = HoldHeading(s.Into, r.repo.OnTarget(ctx, repo.Work{Commit: s.Commit, Base: s.Base}, tip)) + flags
	}
}

// PrintNextStep prints the command that merges each target whose work the checkout lacks.
func (r *Record) PrintNextStep(ctx context.Context, w io.Writer, items []backlog.Item) {
	if r.repo == nil {
		return
	}
	seen := map[string]bool{}
	for _, it := range slices.Backward(items) {
		if it.Status != backlog.Merged || seen[it.Branch] || !r.repo.Has(ctx, it.Commit) {
			continue
		}
		seen[it.Branch] = true
		if command := r.history.MergeCommand(ctx, it.Branch, it.Commit); command != "" {
			display.Say(w, "To bring the merged work into your branch, run: %s\n", command)
		}
	}
}

// mergedKeys maps the keys of the tasks that were merged in the repository to their commits. It reads whole
// messages, because a squash concatenates and indents them.
func mergedKeys(ctx context.Context, dir string) (map[string]string, error) {
	if _, err := commonDir(ctx, dir); err != nil {
		return nil, ctx.Err() // --backlog needs no repository
	}
	log, err := git.Output(ctx, dir, "log", "-z", "--encoding=UTF-8", "--branches", "--remotes", "--glob="+repo.MergedRefs+"*",
		"--no-show-signature", "--grep="+KeyTrailer+": ", "--format=%H%n%B", "--")
	if err != nil {
		return nil, fmt.Errorf("cannot search the repository for merged tasks: %w", err)
	}
	commits := map[string]string{}
	for entry := range strings.SplitSeq(log, "\x00") {
		commit, message, _ := strings.Cut(entry, "\n")
		for line := range strings.Lines(message) {
			if key, ok := strings.CutPrefix(strings.TrimSpace(line), KeyTrailer+": "); ok {
				commits[key] = commit
			}
		}
	}
	return commits, nil
}
