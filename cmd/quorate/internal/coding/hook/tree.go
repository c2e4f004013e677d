package hook

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/quorate/quorate/cmd/quorate/internal/coding/worktree"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api/repopath"
)

// tree returns the working tree that contains dir. A project directory without git also counts as a
// working tree.
func (s *session) tree(ctx context.Context, dir, project string) (w worktree.Tree, err error) {
	root := worktree.Root(dir)
	if root == "" {
		if root, err = filepath.EvalSymlinks(project); err != nil {
			return w, err
		}
		if !within(root, worktree.Resolve("", dir)) {
			return w, errors.New("outside the project")
		}
		w.Root, w.ID = root, logins.Hostname()+":"+root
		w.Repository, err = repopath.Repository(w.ID)
		return w, err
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
