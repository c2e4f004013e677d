package hook

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"

	"github.com/quorate/quorate/cmd/quorate/internal/coding/shell"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/worktree"
	"github.com/quorate/quorate/cmd/quorate/internal/git"
)

// A file is reserved in its innermost repository, so a command must be checked in every working tree that it reaches.

// rootsBelow returns the submodules below dir, and the other working trees there that sessions have edited.
func (s *session) rootsBelow(dir string) []string {
	roots := worktree.Submodules(cmp.Or(worktree.Root(dir), dir), true)
	for _, p := range append(s.peers(), s) {
		roots = append(roots, p.editedRoots()...)
	}
	slices.Sort(roots)
	return slices.DeleteFunc(slices.Compact(roots), func(root string) bool { return root == dir || !within(dir, root) })
}

// perTree returns the effect of a git command as one operation for each working tree.
func (s *session) perTree(ctx context.Context, op shell.GitOp) (ops []shell.GitOp) {
	root := worktree.Root(op.Dir)
	if root == "" {
		return nil
	}
	if op.Name != "submodule" {
		ops = append(ops, op)
	}
	for _, dir := range affectedSubmodules(ctx, root, op) {
		inner := op
		inner.Dir, inner.Branch = dir, ""
		ops = append(ops, inner)
	}
	if !op.Repositories {
		return ops
	}
	for _, outer := range slices.Clone(ops) {
		root := worktree.Root(outer.Dir)
		for _, dir := range s.rootsBelow(root) {
			name, _ := worktree.Rel(root, cmp.Or(worktree.Child(root, dir), dir))
			if removed, err := removedFiles(ctx, root, outer, []string{name}); outer.Covers(dir) && (len(removed) > 0 || err != nil) {
				ops = append(ops, shell.GitOp{Name: op.Name, Dir: dir, Command: op.Command, Tracked: true, Untracked: true, Ignored: true})
			}
		}
	}
	return ops
}

func affectedSubmodules(ctx context.Context, root string, op shell.GitOp) []string {
	all := worktree.Submodules(root, true)
	if op.Recursion == shell.NoSubmodules || len(all) == 0 {
		return nil
	}
	configured, _ := git.Options{Dir: root, Config: op.Config}.Output(ctx, "config", "--type=bool", "submodule.recurse") // fails if unset
	switch {
	case op.Recursion == shell.AllSubmodules || configured == "true":
		return all
	case op.Recursion == shell.DirectSubmodules:
		return worktree.Submodules(root, false)
	}
	return nil
}

// enclosingRoots returns the working tree of dir, its superprojects, and the project's tree if that contains it.
func enclosingRoots(dir, project string) []string {
	root := worktree.Root(dir)
	roots := []string{root}
	for root != "" && root != filepath.Dir(root) {
		outer := worktree.Root(filepath.Dir(root))
		if outer == worktree.Root(project) || slices.Contains(worktree.Submodules(outer, false), root) {
			roots = append(roots, outer)
		}
		root = outer
	}
	return roots
}
