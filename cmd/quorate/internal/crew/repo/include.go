package repo

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// includeFile lists, in the syntax of .gitignore, untracked files of the user's checkout that each worktree needs.
const includeFile = ".worktreeinclude"

// Include copies the files that includeFile selects into the worktree, and returns their paths. It copies
// the content of a symbolic link, so that an agent cannot write to the user's files through it.
func (t *Tree) Include(ctx context.Context) (copied []string, err error) {
	included, err := t.repo.includedFiles(ctx)
	if len(included) == 0 || err != nil {
		return nil, err
	}
	list := filepath.Join(t.repo.Root, includeFile)
	tracked, err := t.git(ctx, "ls-files", "--cached", "--ignored", "--exclude-from="+list, "-z")
	if err != nil {
		return nil, err
	}
	copied = slices.DeleteFunc(included, func(p string) bool { return strings.Contains("\x00"+tracked, "\x00"+p+"\x00") })
	return copied, copyFiles(t.repo.Root, t.Dir, copied)
}

// includedFiles returns the checkout's untracked files that includeFile selects.
func (r *Repo) includedFiles(ctx context.Context) ([]string, error) {
	list := filepath.Join(r.Root, includeFile)
	if _, err := os.Stat(list); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	out, err := r.git(ctx, "ls-files", "--others", "--ignored", "--exclude-from="+list, "-z")
	return paths(out), err
}

// copyFiles copies those of the files that exist and are regular from one directory to another.
func copyFiles(from, to string, files []string) error {
	root, err := os.OpenRoot(to)
	if err != nil {
		return err
	}
	defer root.Close()
	for _, p := range files {
		st, err := os.Stat(filepath.Join(from, p))
		if err != nil || !st.Mode().IsRegular() {
			continue
		}
		if err := copyFile(filepath.Join(from, p), root, p, st.Mode().Perm()); err != nil {
			return err
		}
	}
	return nil
}

func copyFile(from string, root *os.Root, to string, mode fs.FileMode) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	if err := errors.Join(root.MkdirAll(filepath.Dir(to), 0o755), root.RemoveAll(to)); err != nil {
		return err
	}
	out, err := root.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}
