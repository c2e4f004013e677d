package repo

// A person's editor or tmux may outlive the stash's scripts, and git finds none of its programs if GIT_EXEC_PATH names a
// deleted directory. For a person, that variable therefore names a symbolic link. It leads to the scripts while they
// exist, and afterwards to git's own programs.

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/quorate/quorate/cmd/quorate/internal/git"
)

// execLink names that link in the worktree's git directory, and its later replacement in the stash's directory.
const execLink = "quorate-exec"

// PersonEnv is like [Tree.AgentEnv], but the variables stay valid after the isolation has ended.
func (t *Tree) PersonEnv(ctx context.Context, env []string) ([]string, error) {
	gitDir := t.gitDir(ctx)
	link := filepath.Join(gitDir, execLink)
	if !fitsInPath(link) { // git adds it to PATH
		return t.AgentEnv(env), nil
	}
	programs, err := t.execPath(ctx)
	if err != nil {
		return nil, err
	}
	err = errors.Join(os.Symlink(programs, filepath.Join(gitDir, git.StashDir, execLink)), os.RemoveAll(link), os.Symlink(t.scripts, link))
	return append(t.AgentEnv(env), "GIT_EXEC_PATH="+link), err
}

// restoreExecLink points a worktree's link at git's own programs.
func restoreExecLink(gitDir string) {
	_ = os.Rename(filepath.Join(gitDir, git.StashDir, execLink), filepath.Join(gitDir, execLink)) // an agent's turn has no link
}

// execPath returns the directory of git's programs. It resolves links, because this process may have inherited an execLink.
func (t *Tree) execPath(ctx context.Context) (string, error) {
	dir, err := t.git(ctx, "--exec-path")
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(dir)
}
