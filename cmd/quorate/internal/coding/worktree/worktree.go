// Package worktree identifies git working trees and the files in them.
package worktree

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

// Tree identifies a git working tree in reservations.
type Tree struct {
	Repository string // see repopath.Repository
	ID         string // host:path of the root
	Root       string
}

// Of returns the working tree that contains dir.
func Of(ctx context.Context, dir string) (w Tree, err error) {
	if w.Root, err = Git(ctx, dir, "rev-parse", "--show-toplevel"); err != nil {
		return w, err
	}
	host, err := os.Hostname()
	if err != nil {
		return w, err
	}
	w.ID = host + ":" + w.Root
	origin, err := Git(ctx, dir, "remote", "get-url", "origin")
	if err != nil || filepath.IsAbs(origin) || strings.HasPrefix(origin, ".") || strings.HasPrefix(origin, "file://") {
		if origin, err = Git(ctx, dir, "rev-parse", "--path-format=absolute", "--git-common-dir"); err != nil {
			return w, err
		}
		origin = host + ":" + origin
	}
	if w.Repository, err = repopath.Repository(origin); err != nil {
		return w, fmt.Errorf("origin %q: %w", origin, err)
	}
	return w, nil
}

// Git runs a git command in dir and returns its output.
func Git(ctx context.Context, dir string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "git", args...)
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), "GIT_OPTIONAL_LOCKS=0") // locking the index could make the user's git command fail
	out, err := cmd.Output()
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return "", fmt.Errorf("git %s: %s", args[0], strings.TrimSpace(string(exit.Stderr)))
	}
	return strings.TrimRight(string(out), "\r\n"), err
}

// Path converts p, which is absolute or relative to dir, to a path relative to the tree's root. It
// follows symbolic links. An existing directory gets a trailing slash.
func (w *Tree) Path(dir, p string) (string, error) {
	at := Resolve(dir, p)
	rel, inside := Rel(w.Root, at)
	if !inside { // a link in the tree may point elsewhere
		rel, inside = Rel(w.Root, ResolveParent(dir, p))
	}
	if !inside {
		return "", fmt.Errorf("%s is not in the working tree %s", p, w.Root)
	}
	if st, err := os.Stat(at); err == nil && st.IsDir() || strings.HasSuffix(p, "/") {
		rel += "/"
	}
	return rel, nil
}

// LinkTarget returns the path from the tree's root to which p leads through symbolic links. p is absolute or
// relative to the root. If it has no link or leads out of the tree, LinkTarget returns it unchanged.
func (w *Tree) LinkTarget(p string) string {
	at := Resolve(w.Root, p)
	rel, inside := Rel(w.Root, at)
	if !inside || at == filepath.Clean(join(w.Root, p)) {
		return p
	}
	if strings.HasSuffix(p, "/") {
		rel += "/"
	}
	return rel
}
