package repo

import (
	"context"
	"strings"
)

// Sync brings the work, which is checked out, up to date with the target's tip. It returns the files that
// conflict, and then leaves the merge in progress.
func (t *Tree) Sync(ctx context.Context, w Work, tip string) (conflicts []string, err error) {
	base, err := t.repo.forkPoint(ctx, w, tip)
	if err != nil || base == tip {
		return nil, err
	}
	if t.repo.Contains(ctx, tip, base) {
		return t.conflicts(ctx, "merge", "--quiet", "--ff", "--no-edit", "--overwrite-ignore", tip)
	}
	if _, err := t.git(ctx, "reset", "--quiet", "--hard", tip); err != nil {
		return nil, err
	}
	return t.apply(ctx, w, base)
}

// Squash checks out tip without any other file, and puts the work on top of it as one commit. It returns
// no commit if there are conflicts, or if the work would not change tip.
func (t *Tree) Squash(ctx context.Context, w Work, tip, title string, trailers ...string) (commit string, conflicts []string, err error) {
	base, err := t.repo.forkPoint(ctx, w, tip)
	if err != nil {
		return "", nil, err
	}
	if err := t.Checkout(ctx, tip, true); err != nil {
		return "", nil, err
	}
	if conflicts, err = t.apply(ctx, w, base); err != nil || len(conflicts) > 0 {
		return "", conflicts, err
	}
	if _, err := t.git(ctx, "diff", "--cached", "--quiet", "--no-ext-diff", "--ignore-submodules=none"); !exitedWith(err, 1) {
		return "", nil, err
	}
	tree, err := t.git(ctx, "write-tree")
	if err != nil {
		return "", nil, err
	}
	subject := strings.Join(strings.Fields(strings.ReplaceAll(title, "\x00", "")), " ")
	if subject == "" || strings.HasPrefix(subject, "---") { // such a line would hide the trailer
		subject = "Task: " + subject
	}
	footer := strings.Join(append([]string{trailer + ": " + w.Task}, trailers...), "\n")
	if commit, err = t.git(ctx, "commit-tree", tree, "-p", tip, "-m", subject, "-m", footer); err != nil {
		return "", nil, err
	}
	_, err = t.git(ctx, "reset", "--quiet", "--hard", commit)
	return commit, nil, err
}

// apply merges the work's changes since base into the index and the files.
func (t *Tree) apply(ctx context.Context, w Work, base string) (conflicts []string, err error) {
	change, err := t.git(ctx, "commit-tree", w.Commit+"^{tree}", "-p", base, "-m", "Work on task "+w.Task)
	if err != nil {
		return nil, err
	}
	return t.conflicts(ctx, "cherry-pick", "--no-commit", change)
}

// conflicts runs a command that merges, and returns the files that it could not merge.
func (t *Tree) conflicts(ctx context.Context, args ...string) ([]string, error) {
	_, mergeErr := t.git(ctx, args...)
	if mergeErr == nil {
		return nil, nil
	}
	out, err := t.git(ctx, "diff", "--name-only", "--diff-filter=U", "-z")
	if err != nil || out == "" {
		return nil, mergeErr
	}
	return paths(out), nil
}
