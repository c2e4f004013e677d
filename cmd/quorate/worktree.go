package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/quorate/quorate/node/api/repopath"
)

// worktree identifies a git working tree in reservations.
type worktree struct {
	repository string // see repopath.Repository
	tree       string // host:path of the root
	root       string
}

// worktreeOf returns the working tree that contains dir.
func worktreeOf(ctx context.Context, dir string) (w worktree, err error) {
	if w.root, err = git(ctx, dir, "rev-parse", "--show-toplevel"); err != nil {
		return w, err
	}
	host, err := os.Hostname()
	if err != nil {
		return w, err
	}
	w.tree = host + ":" + w.root
	origin, err := git(ctx, dir, "remote", "get-url", "origin")
	if err != nil || filepath.IsAbs(origin) || strings.HasPrefix(origin, ".") || strings.HasPrefix(origin, "file://") {
		if origin, err = git(ctx, dir, "rev-parse", "--path-format=absolute", "--git-common-dir"); err != nil {
			return w, err
		}
		origin = host + ":" + origin
	}
	if w.repository, err = repopath.Repository(origin); err != nil {
		return w, fmt.Errorf("origin %q: %w", origin, err)
	}
	return w, nil
}

func git(ctx context.Context, dir string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "git", args...)
	cmd.Dir = dir
	out, err := cmd.Output()
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return "", fmt.Errorf("git %s: %s", args[0], strings.TrimSpace(string(exit.Stderr)))
	}
	return strings.TrimRight(string(out), "\r\n"), err
}

// path converts p, which is absolute or relative to dir, to a path relative to the tree's root. An
// existing directory gets a trailing slash.
func (w *worktree) path(dir, p string) (string, error) {
	at := p
	if !filepath.IsAbs(at) {
		at = filepath.Join(dir, at)
	}
	root := w.root
	if real, err := filepath.EvalSymlinks(dir); err == nil && !filepath.IsAbs(p) { // git resolves symlinks in the root too
		at = filepath.Join(real, p)
	}
	rel, err := filepath.Rel(root, at)
	if err != nil || rel == ".." || strings.HasPrefix(rel, ".."+string(filepath.Separator)) {
		return "", fmt.Errorf("%s is not in the working tree %s", p, root)
	}
	if st, err := os.Stat(at); err == nil && st.IsDir() || strings.HasSuffix(p, "/") {
		rel += "/"
	}
	return filepath.ToSlash(rel), nil
}
