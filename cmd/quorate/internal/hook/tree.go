package hook

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/cmd/quorate/internal/worktree"
	"github.com/quorate/quorate/node/api/repopath"
)

// tree returns the working tree that contains dir. A project directory without git also counts as a
// working tree.
func (s *session) tree(ctx context.Context, dir, project string) (w worktree.Tree, err error) {
	for dir != filepath.Dir(dir) { // dir may not exist yet
		if _, err := os.Stat(dir); err == nil {
			break
		}
		dir = filepath.Dir(dir)
	}
	if real, err := filepath.EvalSymlinks(dir); err == nil {
		dir = real
	}
	root := dir
	for ; ; root = filepath.Dir(root) {
		if _, err := os.Lstat(filepath.Join(root, ".git")); err == nil {
			break
		}
		if root == filepath.Dir(root) {
			if root, err = filepath.EvalSymlinks(project); err != nil {
				return w, err
			}
			if dir != root && !strings.HasPrefix(dir, root+string(filepath.Separator)) {
				return w, errors.New("outside the project")
			}
			w.Root, w.ID = root, logins.Hostname()+":"+root
			w.Repository, err = repopath.Repository(w.ID)
			return w, err
		}
	}
	if t, ok := s.Trees[root]; ok {
		return worktree.Tree{Repository: t.Repository, ID: t.Tree, Root: root}, nil
	}
	if w, err = worktree.Of(ctx, root); err != nil {
		return w, err
	}
	if s.Trees == nil {
		s.Trees = map[string]storedTree{}
	}
	s.Trees[root] = storedTree{w.Repository, w.ID}
	return w, nil
}
