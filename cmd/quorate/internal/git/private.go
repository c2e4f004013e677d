package git

import (
	"context"
	"path/filepath"
	"strings"
)

// PrivateDir names a directory in a linked worktree's git directory. It replaces the worktree's common
// directory while a crew's agent works there.
const PrivateDir = "quorate-private"

// SharedDir returns the git directory that identifies a repository, given the absolute output of
// git rev-parse --git-common-dir in any of its worktrees.
func SharedDir(common string) string {
	if !strings.HasSuffix(common, "/"+PrivateDir) {
		return common
	}
	return filepath.Join(common, "..", "..", "..") // worktrees/NAME/PrivateDir
}

// HasPrivateStash reports whether the worktree that contains dir uses a [PrivateDir].
func HasPrivateStash(ctx context.Context, dir string) bool {
	common, _ := Output(ctx, dir, "rev-parse", "--path-format=absolute", "--git-common-dir") // after an error, the stash counts as shared
	return common != SharedDir(common)
}
