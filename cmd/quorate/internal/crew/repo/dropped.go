package repo

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/inspect"
)

// A dropped file is an agent's work that is in no commit, because git ignores it or because it was copied
// from the user's checkout. It may hold secrets, so it stays out of git's objects. It is in a worktree only
// while its task has claimed that. The crew never deletes the saved copy.

const listSuffix = ".list"

// DroppedDir returns the directory with the copies of a task's dropped files.
func (r *Repo) DroppedDir(task string) string { return filepath.Join(r.dir, "quorate-dropped", task) }

// Dropped returns the files that the task's last turn dropped and that commit lacks. known is false if
// the task has never dropped a file in this clone.
func (r *Repo) Dropped(ctx context.Context, task, commit string) (files []string, known bool) {
	list, err := os.ReadFile(r.DroppedDir(task) + listSuffix)
	files = paths(string(list))
	committed, _ := r.Objects(ctx, commit, files) // after an error, all count as dropped
	return slices.DeleteFunc(files, func(p string) bool { return committed[p] != "" }), err == nil
}

// NoteEdit records that the agent has written a file with an editing tool, so it is no build product.
func (t *Tree) NoteEdit(file string) {
	if filepath.IsLocal(file) && !strings.Contains(file, "tmp/") {
		t.edited = append(t.edited, filepath.Join(t.repo.Subdir, file))
	}
}

// dropped returns the worktree's dropped files. The edited ones count even in a directory for build output.
func (t *Tree) dropped(ctx context.Context, c claim, edited []string) ([]string, error) {
	claimed, err := os.Stat(t.Dir + claimSuffix)
	if err != nil {
		return nil, err
	}
	out, err := t.git(ctx, "ls-files", "--others", "--ignored", "--exclude-standard", "--directory", "-z")
	ignored := paths(out)
	files := slices.DeleteFunc(edited, func(p string) bool { return !covers(ignored, p) })
	isBuilt := t.buildProducts(ctx, c.Start)
	for _, p := range ignored {
		files = append(files, inspect.Sources(os.DirFS(t.Dir), p, isBuilt)...)
	}
	for _, p := range c.Exclude {
		if _, err := os.Stat(filepath.Join(t.repo.Root, p)); err == nil { // included, and not a product of the setup
			files = append(files, p)
		}
	}
	slices.Sort(files)
	return slices.DeleteFunc(slices.Compact(files), func(p string) bool {
		st, err := os.Lstat(filepath.Join(t.Dir, p))
		if err != nil || !st.Mode().IsRegular() || st.Size() > maxFileBytes ||
			st.ModTime().Before(claimed.ModTime()) && (covers(c.Ignored, p) || covers(c.Exclude, p)) {
			return true
		}
		content, err := os.ReadFile(filepath.Join(t.Dir, p))
		original, missing := os.ReadFile(filepath.Join(t.repo.Root, p))
		return err != nil || missing == nil && bytes.Equal(content, original) || !inspect.Authored(p, content)
	}), err
}

// buildProducts returns a test for files that are named after a tracked source, or that the code at start mentions.
func (t *Tree) buildProducts(ctx context.Context, start string) func(file string) bool {
	tracked := sync.OnceValue(func() []string {
		out, _ := t.git(ctx, "ls-files", "-z") // after an error, more files count as dropped
		return paths(out)
	})
	return func(file string) bool {
		if slices.ContainsFunc(tracked(), func(source string) bool { return inspect.CompilesTo(source, file) }) {
			return true
		}
		_, err := t.git(ctx, "grep", "-qwF", "-e", filepath.Base(file), start, "--", ":!*.md", ":!*.txt")
		return err == nil
	}
}

// covers reports whether a list has a file or a directory above it.
func covers(list []string, file string) bool {
	return slices.ContainsFunc(list, func(p string) bool { return file == p || strings.HasSuffix(p, "/") && strings.HasPrefix(file, p) })
}

// saveDropped moves the dropped files out of the worktree.
func (t *Tree) saveDropped(ctx context.Context, c claim) error {
	earlier, known := t.repo.Dropped(ctx, c.Task, c.Start)
	files, err := t.dropped(ctx, c, append(earlier, t.edited...))
	t.edited = nil
	if err != nil || len(files) == 0 && !known {
		return err
	}
	dir := t.repo.DroppedDir(c.Task)
	if err := errors.Join(os.MkdirAll(dir, 0o700), copyFiles(t.Dir, dir, files)); err != nil {
		return err
	}
	if err := os.WriteFile(dir+listSuffix, []byte(strings.Join(files, "\x00")), 0o600); err != nil {
		return err
	}
	root, err := os.OpenRoot(t.Dir)
	if err != nil {
		return err
	}
	defer root.Close()
	for _, p := range files {
		err = errors.Join(err, root.Remove(p))
	}
	return err
}

// restoreDropped copies a task's dropped files into the worktree, which has head checked out.
func (t *Tree) restoreDropped(ctx context.Context, task, head string) error {
	files, _ := t.repo.Dropped(ctx, task, head)
	return copyFiles(t.repo.DroppedDir(task), t.Dir, files)
}
