package repo

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// Conflicts describes a merge that git could not finish.
type Conflicts struct {
	Files  []string
	Report string // git's description
	// Unmarked maps the files without conflict markers, such as binary or deleted ones, to their objects
	// in the worktree. Only Sync sets it.
	Unmarked map[string]string
}

// MaxConflicts limits Conflicts.Files.
const MaxConflicts = 500

// Sync brings the work, which is checked out, up to date with the target's tip. If there are conflicts,
// it leaves the merge in progress.
func (t *Tree) Sync(ctx context.Context, w Work, tip string) (c Conflicts, err error) {
	base, err := t.repo.forkPoint(ctx, w, tip)
	if err != nil || base == tip {
		return c, err
	}
	if t.repo.Contains(ctx, tip, base) {
		c, err = t.conflicts(ctx, "merge", "--strategy=ort", "--ff", "--no-edit", "--no-stat", "--overwrite-ignore", tip)
	} else if _, err = t.git(ctx, "reset", "--quiet", "--hard", tip); err == nil {
		c, err = t.apply(ctx, w, base)
	}
	if err != nil || len(c.Files) == 0 {
		return c, err
	}
	merged, err := t.git(ctx, "rev-parse", "--verify", "AUTO_MERGE") // the tree that git has written to the worktree
	if err != nil {
		return c, fmt.Errorf("a crew needs git 2.34 or later: %w", err)
	}
	marked, err := t.repo.Unresolved(ctx, merged, c.Files)
	if err != nil {
		return c, err
	}
	c.Unmarked, err = t.repo.Objects(ctx, merged, slices.DeleteFunc(slices.Clone(c.Files), func(f string) bool { return slices.Contains(marked, f) }))
	return c, err
}

// Objects maps each of the files to its object in a commit or tree, or to "" if it is not there.
func (r *Repo) Objects(ctx context.Context, tree string, files []string) (map[string]string, error) {
	if len(files) == 0 {
		return nil, nil
	}
	out, err := r.git(ctx, append([]string{"--literal-pathspecs", "ls-tree", "-z", "--full-tree", tree, "--"}, files...)...)
	found := map[string]string{}
	for _, entry := range paths(out) {
		object, file, _ := strings.Cut(entry, "\t")
		found[file] = object
	}
	objects := map[string]string{}
	for _, f := range files {
		objects[f] = found[f]
	}
	return objects, err
}

// Squash checks out tip without any other file, and puts the work on top of it as a draft for [Tree.Commit].
// It returns no commit if there are conflicts, or if the work would not change tip.
func (t *Tree) Squash(ctx context.Context, w Work, tip string) (commit string, conflicts []string, err error) {
	base, err := t.repo.forkPoint(ctx, w, tip)
	if err != nil {
		return "", nil, err
	}
	if err := t.Checkout(ctx, tip, true); err != nil {
		return "", nil, err
	}
	if c, err := t.apply(ctx, w, base); err != nil || len(c.Files) > 0 {
		return "", c.Files, err
	}
	if _, err := t.git(ctx, "diff", "--cached", "--quiet", "--no-ext-diff", "--ignore-submodules=none"); !exitedWith(err, 1) {
		return "", nil, err
	}
	tree, err := t.git(ctx, "write-tree")
	if err != nil {
		return "", nil, err
	}
	if commit, err = t.git(ctx, "commit-tree", tree, "-p", tip, "-m", "Work on task "+w.Task); err != nil {
		return "", nil, err
	}
	_, err = t.git(ctx, "reset", "--quiet", "--hard", commit)
	return commit, nil, err
}

// apply merges the work's changes since base into the index and the files.
func (t *Tree) apply(ctx context.Context, w Work, base string) (Conflicts, error) {
	change, err := t.git(ctx, "commit-tree", w.Commit+"^{tree}", "-p", base, "-m", "Work on task "+w.Task)
	if err != nil {
		return Conflicts{}, err
	}
	return t.conflicts(ctx, "cherry-pick", "--no-commit", change)
}

// conflicts runs a command that merges.
func (t *Tree) conflicts(ctx context.Context, args ...string) (c Conflicts, err error) {
	report, mergeErr := t.merge(ctx, args...)
	if mergeErr == nil {
		return c, nil
	}
	out, err := t.git(ctx, "diff", "--name-only", "--diff-filter=U", "-z")
	if err != nil || out == "" {
		return c, mergeErr
	}
	for line := range strings.Lines(report) {
		if strings.HasPrefix(line, "CONFLICT") || strings.HasPrefix(line, "warning:") {
			c.Report += line
		}
	}
	c.Files = paths(out)
	c.Files = c.Files[:min(len(c.Files), MaxConflicts)]
	return c, nil
}
