package git

import (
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
