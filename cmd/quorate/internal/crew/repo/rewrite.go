package repo

// An agent that amends or resets can drop the target's commits from its history. The merge base then moves back,
// so the files of those commits count as the task's own, and a deletion of one of them is lost in the merge.

import (
	"context"
	"fmt"
	"strings"
)

// maxReflog limits the search for the step at which an agent left its base.
const maxReflog = 100

// RestoreBase makes the base an ancestor of the work that was just saved, and reports whether it is one. It leaves
// files that may predate the base, as after git reset --hard, because they would revert the target's commits.
func (t *Tree) RestoreBase(ctx context.Context, w Work) (_ Work, based bool, err error) {
	r := t.repo
	if r.Contains(ctx, w.Commit, w.Base) {
		return w, true, nil
	}
	if !t.derivesFromBase(ctx, w) && !r.History().addsNothing(ctx, w.Commit, w.Base) {
		return w, false, nil
	}
	w.Commit, err = r.git(ctx, "commit-tree", w.Commit+"^{tree}", "-m", "Work on task "+w.Task, "-p", w.Commit, "-p", w.Base)
	if err == nil {
		w.Branch, err = r.keep(ctx, w.Task, w.Commit, false)
	}
	if err == nil {
		_, err = t.git(ctx, "update-ref", "--no-deref", "HEAD", w.Commit)
	}
	return w, true, err
}

// derivesFromBase reports whether the reflog shows that the work's files come from its base. HEAD has left the
// base by an amend and further commits, or a commit on the base has the same files, as before a squash.
func (t *Tree) derivesFromBase(ctx context.Context, w Work) bool {
	log, _ := t.git(ctx, "log", "--walk-reflogs", fmt.Sprint("-", maxReflog), "--format=%H %gs", "HEAD", "--") // reflogs may be off
	next := ""
	onlyCommits := true
	for i, line := range strings.Split(log, "\n") {
		commit, action, _ := strings.Cut(line, " ")
		if t.repo.Contains(ctx, commit, w.Base) {
			_, err := t.git(ctx, "diff-tree", "-r", "--quiet", commit, w.Commit, "--")
			return err == nil || onlyCommits && strings.HasPrefix(next, "commit (amend)")
		}
		bySave := i == 0 && action == ""
		if !bySave && !strings.HasPrefix(action, "commit") {
			onlyCommits = false
		}
		next = action
	}
	return false
}
