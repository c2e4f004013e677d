package repo

// Quorate 0.4.0 pointed a worktree's file "commondir" at a private directory with a copy of the refs. A crew that
// was killed in a turn leaves that directory behind, with the agent's stash and branches.

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/git"
)

func usesPrivateDir(gitDir string) bool {
	common, _ := os.ReadFile(filepath.Join(gitDir, "commondir")) // git reports a missing file
	return strings.TrimSpace(string(common)) == git.PrivateDir
}

// keepPrivateRefs creates the agent's new refs in the repository. A ref that it has moved gets a side branch.
func (r *Repo) keepPrivateRefs(ctx context.Context, private, task string) error {
	copied, readErr := os.ReadFile(filepath.Join(private, copiedRefsFile))
	list, err := r.git(ctx, "--git-dir="+private, "for-each-ref", "--format=%(objectname) %(refname)", heads, "refs/tags/")
	if err = errors.Join(readErr, err); err != nil {
		return err
	}
	before := parseRefs(string(copied))
	for name, object := range parseRefs(list) {
		if before[name] == object {
			continue
		}
		if _, err := r.git(ctx, "update-ref", name, object, ""); err == nil {
			continue
		}
		commit, _ := r.resolve(ctx, object) // a tag need not name a commit
		if commit == "" || r.Contains(ctx, name, commit) {
			continue
		}
		if _, err := r.git(ctx, "update-ref", heads+sideBranch(task, commit), commit); err != nil {
			return err
		}
	}
	return nil
}

// removePrivateDir makes a worktree use the repository's refs again.
func removePrivateDir(gitDir string) error {
	if usesPrivateDir(gitDir) {
		if err := replaceFile(filepath.Join(gitDir, "commondir"), "../..\n", 0o644); err != nil {
			return err
		}
	}
	return errors.Join(os.RemoveAll(filepath.Join(gitDir, "shallow")), os.RemoveAll(filepath.Join(gitDir, git.PrivateDir)))
}
