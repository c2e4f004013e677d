package worktree

import (
	"os"
	"path/filepath"
	"strings"
)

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
