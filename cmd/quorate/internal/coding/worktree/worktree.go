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
		origin = host + ":" + git.SharedDir(origin)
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

// maxLinks limits the dangling symbolic links that are followed, which ends a loop.
const maxLinks = 40

// Resolve returns the file that a write to path would change. A relative path starts at dir. Unlike
// filepath.EvalSymlinks, Resolve accepts missing files and follows dangling links.
func Resolve(dir, path string) string {
	links := maxLinks
	return resolve(join(dir, path), &links)
}

// ResolveParent is like [Resolve], but does not follow a link in the last element. It returns the file that
// deleting path would remove.
func ResolveParent(dir, path string) string {
	parent, name := filepath.Split(join(dir, path))
	return filepath.Join(Resolve("", parent), name)
}

// join does not clean its result, because "link/.." is the parent of the link's target.
func join(dir, path string) string {
	if filepath.IsAbs(path) || dir == "" {
		return path
	}
	return dir + string(filepath.Separator) + path
}

func resolve(path string, links *int) string {
	if real, err := filepath.EvalSymlinks(path); err == nil {
		return real
	}
	parent, name := filepath.Split(strings.TrimRight(filepath.FromSlash(path), string(filepath.Separator)))
	if parent == "" || name == "" {
		return filepath.Clean(path)
	}
	parent = resolve(parent, links)
	at := filepath.Join(parent, name)
	target, err := os.Readlink(at)
	if err != nil || *links == 0 {
		return at
	}
	*links--
	return resolve(join(parent, target), links)
}

// Rel returns the slash-separated path of file below dir, and whether file is dir or below it. It does not
// resolve links.
func Rel(dir, file string) (string, bool) {
	rel, err := filepath.Rel(dir, file)
	return filepath.ToSlash(rel), err == nil && rel != ".." && !strings.HasPrefix(rel, ".."+string(filepath.Separator))
}
