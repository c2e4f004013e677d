package repo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Save commits the claimed worktree's files to the task's branch, and ends the claim. It completes a
// merge that is in progress. After ErrDamaged or ErrSubmodule, the next Checkout starts with a new worktree.
func (t *Tree) Save(ctx context.Context) (branch, commit string, err error) {
	dir := t.repairedGitDir(ctx)
	if dir == "" {
		return "", "", fmt.Errorf("%w; its files are kept in %s.damaged-*", ErrDamaged, t.Dir)
	}
	return t.save(ctx, dir, false)
}

// Rewind moves the claimed worktree's HEAD back to commit until the next Save, and leaves the files as
// they are. It does nothing if this clone has no such commit.
func (t *Tree) Rewind(ctx context.Context, commit string) (err error) {
	if commit == "" {
		return nil
	}
	if t.rewound, err = t.repo.resolve(ctx, commit); t.rewound != "" {
		_, err = t.git(ctx, "update-ref", "--no-deref", "HEAD", t.rewound)
	}
	return err
}

func (t *Tree) save(ctx context.Context, gitDir string, stale bool) (branch, commit string, err error) {
	for _, name := range []string{"index.lock", "HEAD.lock"} {
		_ = os.Remove(filepath.Join(gitDir, name)) // left by a killed process, if it exists
	}
	c, err := t.readClaim()
	if errors.Is(err, os.ErrNotExist) { // as after a review
		return "", "", cmp.Or(t.rejoin(ctx, gitDir), err)
	}
	if err != nil {
		return "", "", err
	}
	if t.rewound != "" {
		_, _ = t.git(ctx, "update-ref", "--no-deref", "HEAD", c.Start, t.rewound) // fails if the agent has committed
		t.rewound = ""
	}
	commit, err = t.commitAll(ctx, c)
	if err = errors.Join(err, t.keepLeftovers(ctx, gitDir, c.Task, cmp.Or(commit, c.Start))); err == nil {
		_, err = t.git(ctx, "update-ref", "--no-deref", "HEAD", commit) // the agent may have switched to a branch
	}
	if err != nil {
		return "", "", fmt.Errorf("%w; its files are kept in %s.damaged-*: %v", ErrDamaged, t.Dir, err)
	}
	if !stale || commit != c.Start {
		if branch, err = t.repo.keep(ctx, c.Task, commit, stale); err != nil {
			return "", "", err
		}
	}
	if err := t.saveDropped(ctx, c); err != nil {
		return "", "", fmt.Errorf("%w; its files are kept in %s.damaged-*: %v", ErrDamaged, t.Dir, err)
	}
	if err := t.rejoin(ctx, gitDir); err != nil {
		return "", "", err
	}
	if changed := slices.DeleteFunc(t.changedSubmodules(ctx), func(s string) bool { return slices.Contains(c.Submodules, s) }); len(changed) > 0 {
		err = fmt.Errorf("%w (%s); they are kept in %s.damaged-*", ErrSubmodule, strings.Join(changed, ", "), t.Dir)
		return branch, commit, errors.Join(err, os.Rename(t.Dir, t.Dir+".damaged-"+timestamp()), os.Remove(t.Dir+claimSuffix))
	}
	return branch, commit, os.Remove(t.Dir + claimSuffix)
}

// changedSubmodules returns the submodules that have uncommitted changes, or commits that their remotes lack.
func (t *Tree) changedSubmodules(ctx context.Context) []string {
	if _, err := os.Lstat(filepath.Join(t.Dir, ".gitmodules")); err != nil {
		return nil
	}
	const script = `test -z "$(git status --porcelain; git rev-list -1 HEAD --not --remotes --tags)" || printf '%s\0' "$displaypath"`
	out, err := t.git(ctx, "submodule", "foreach", "--quiet", "--recursive", script)
	if err != nil {
		return append(paths(out), "a submodule that git cannot read")
	}
	return paths(out)
}

// commitAll returns a commit with the worktree's files, which is HEAD if nothing has changed.
func (t *Tree) commitAll(ctx context.Context, c claim) (string, error) {
	if err := t.flattenRepositories(ctx, c); err != nil {
		return "", err
	}
	if _, err := t.git(ctx, "add", "--all"); err != nil {
		return "", err
	}
	uncovered, err := t.uncovered(ctx, c)
	if err != nil {
		return "", err
	}
	if exclude := slices.Concat(uncovered, c.Exclude, t.untouched(c)); len(exclude) > 0 {
		unstage := []string{"--literal-pathspecs", "reset", "--quiet", "--pathspec-from-file=-", "--pathspec-file-nul", c.Start}
		if _, err := t.repo.run(context.WithoutCancel(ctx), t.Dir, strings.Join(exclude, "\x00"), settings, unstage...); err != nil {
			return "", err
		}
	}
	tree, err := t.git(ctx, "write-tree")
	if err != nil {
		return "", err
	}
	head, headTree := c.Start, ""
	if out, err := t.git(ctx, "rev-parse", "HEAD", "HEAD^{tree}"); err == nil { // fails on an orphan branch
		head, headTree, _ = strings.Cut(out, "\n")
	}
	args := []string{"commit-tree", tree, "-m", "Work on task " + c.Task, "-p", head}
	if merging, err := t.git(ctx, "rev-parse", "--quiet", "--verify", "MERGE_HEAD"); err == nil {
		args = append(args, "-p", merging)
	} else if tree == headTree {
		return head, nil
	}
	return t.git(ctx, args...)
}

// uncovered returns the staged files that are new only because the agent has stopped ignoring them.
func (t *Tree) uncovered(ctx context.Context, c claim) ([]string, error) {
	claimed, err := os.Stat(t.Dir + claimSuffix)
	if err != nil || len(c.Ignored) == 0 {
		return nil, err
	}
	added, err := t.git(ctx, "diff", "--cached", "--name-only", "--no-renames", "--diff-filter=A", "-z", c.Start, "--")
	return slices.DeleteFunc(paths(added), func(p string) bool {
		st, err := os.Lstat(filepath.Join(t.Dir, p))
		return !covers(c.Ignored, p) || err != nil || !st.ModTime().Before(claimed.ModTime())
	}), err
}

// flattenRepositories moves the git directories of repositories that an agent has created inside the
// worktree out of it. Git would otherwise commit a link instead of their files.
func (t *Tree) flattenRepositories(ctx context.Context, c claim) error {
	out, err := t.git(ctx, "ls-files", "--others", "--exclude-standard", "-z")
	for _, p := range paths(out) {
		if !strings.HasSuffix(p, "/") || slices.Contains(c.Exclude, p) {
			continue
		}
		aside, err := os.MkdirTemp(filepath.Dir(t.Dir), c.Task+".nested-")
		if err != nil {
			return err
		}
		if err := os.Rename(filepath.Join(t.Dir, p, ".git"), filepath.Join(aside, ".git")); err != nil {
			return err
		}
		return t.flattenRepositories(ctx, c)
	}
	return err
}

// replaceFile writes a file so that a crash leaves either the old or the new content.
func replaceFile(path, content string, mode os.FileMode) error {
	f, err := os.OpenFile(path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, mode)
	if err != nil {
		return err
	}
	_, err = f.WriteString(content)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}
