// Package worktree identifies git working trees and the files in them.
package worktree

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/git"
	"github.com/quorate/quorate/node/api/repopath"
	"github.com/quorate/quorate/node/api/text"
)

// Tree identifies a git working tree in reservations.
type Tree struct {
	Repository string // see repopath.Repository
	ID         string // host:path of the root
	Root       string
}

// Of returns the working tree that contains dir. For an empty dir, it returns the one that git would use in
// the current directory, which GIT_DIR and GIT_WORK_TREE can select.
func Of(ctx context.Context, dir string) (w Tree, err error) {
	in := git.Options{Dir: dir, InheritRepository: dir == ""}
	if w.Root, err = in.Output(ctx, "rev-parse", "--show-toplevel"); err != nil {
		return w, err
	}
	host, err := os.Hostname()
	if err != nil {
		return w, err
	}
	w.ID = host + ":" + w.Root
	origin, err := in.Output(ctx, "remote", "get-url", "origin")
	if err != nil || filepath.IsAbs(origin) || strings.HasPrefix(origin, ".") || strings.HasPrefix(origin, "file://") {
		if origin, err = in.Output(ctx, "rev-parse", "--path-format=absolute", "--git-common-dir"); err != nil {
			return w, err
		}
		origin = host + ":" + origin
	}
	if w.Repository, err = repopath.Repository(origin); err != nil {
		return w, fmt.Errorf("origin %q: %w", text.Redact(origin), err)
	}
	return w, nil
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
