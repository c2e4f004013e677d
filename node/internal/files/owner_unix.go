//go:build unix

package files

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// InheritOwner lets root write into a service's directories without locking the service out. Call it before writing
// at or under the paths, and apply afterwards. Root's files there then get the owner of the path, or of its nearest
// existing parent if the path was new. Empty paths are skipped. For other users it does nothing.
func InheritOwner(paths ...string) (apply func() error) {
	var trees []ownedTree
	for _, path := range paths {
		if path == "" || os.Geteuid() != 0 {
			continue
		}
		if tree, ok := ownedTreeOf(path); ok {
			trees = append(trees, tree)
		}
	}
	return func() error {
		for _, tree := range trees {
			if err := tree.chown(); err != nil {
				return fmt.Errorf("%w; run chown -R %d:%d %s", err, tree.uid, tree.gid, filepath.Join(tree.dir, tree.name))
			}
		}
		return nil
	}
}

// ownedTree is an entry of a directory that belongs to another user than root.
type ownedTree struct {
	dir, name string // name is "." for the whole directory
	uid, gid  int
}

func ownedTreeOf(path string) (ownedTree, bool) {
	dir, name := filepath.Clean(path), "."
	info, err := os.Stat(dir)
	for errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir) {
		name = filepath.Base(dir)
		dir = filepath.Dir(dir)
		info, err = os.Stat(dir)
	}
	if err != nil || !info.IsDir() || info.Mode()&fs.ModeSticky != 0 { // a sticky directory is shared
		return ownedTree{}, false
	}
	stat := info.Sys().(*syscall.Stat_t)
	return ownedTree{dir, name, int(stat.Uid), int(stat.Gid)}, stat.Uid != 0
}

// chown follows no symbolic link and skips hard links, because either may lead to a file outside the tree.
func (t ownedTree) chown() error {
	root, err := os.OpenRoot(t.dir)
	if err != nil {
		return unlessHarmless(err)
	}
	defer root.Close()
	return fs.WalkDir(root.FS(), t.name, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return unlessHarmless(err)
		}
		if entry.IsDir() && entry.Name() == lostAndFound {
			return fs.SkipDir
		}
		info, err := root.Lstat(path)
		if err != nil {
			return unlessHarmless(err)
		}
		if stat := info.Sys().(*syscall.Stat_t); stat.Uid != 0 || !info.IsDir() && stat.Nlink > 1 {
			return nil
		}
		return unlessHarmless(root.Lchown(path, t.uid, t.gid))
	})
}

// unlessHarmless drops the errors for a deleted file, and for a container whose root may not or cannot name the owner.
func unlessHarmless(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EINVAL) {
		return nil
	}
	return err
}
