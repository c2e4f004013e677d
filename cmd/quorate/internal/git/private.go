package git

import (
	"context"
	"os"
	"path/filepath"
	"strings"
)

// These paths are relative to the git directory of a worktree in which a crew's agent works.
const (
	// StashDir has the worktree's own stash.
	StashDir = "quorate-stash"
	// StashRefusal is the configuration that keeps git stash from using the repository's stash.
	StashRefusal = StashDir + "/refusal"
	// PrivateDir replaces the worktree's common directory under a crew of Quorate 0.4.0.
	PrivateDir = "quorate-private"
)

// SharedDir returns the git directory that identifies a repository, given the absolute output of
// git rev-parse --git-common-dir in any of its worktrees.
func SharedDir(common string) string {
	if !strings.HasSuffix(common, "/"+PrivateDir) {
		return common
	}
	return filepath.Join(common, "..", "..", "..") // worktrees/NAME/PrivateDir
}

// HasPrivateStash reports whether the worktree that contains dir has a [StashDir] or uses a [PrivateDir].
func HasPrivateStash(ctx context.Context, dir string) bool {
	out, _ := Output(ctx, dir, "rev-parse", "--path-format=absolute", "--git-common-dir", "--git-path", StashRefusal) // after an error, the stash counts as shared
	common, refusal, _ := strings.Cut(out, "\n")
	_, err := os.Stat(refusal)
	return err == nil || common != SharedDir(common)
}
