package repo

// PATH cannot name a directory whose path contains a colon. The stash's scripts then get an alias: a symbolic link
// in a new temporary directory that only the user can access. The scripts themselves stay in the repository, so the
// temporary file system need not allow execution. Each turn has a new alias, so a reboot may delete the old one.
//
// A person always gets an alias. Their editor or tmux may outlive the scripts, and git finds none of its programs if
// GIT_EXEC_PATH names a deleted directory. That alias therefore stays, and afterwards leads to git's own programs.

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/git"
)

const (
	scriptsName = "bin"       // in the stash's directory, and in the temporary one
	aliasRecord = "bin-alias" // links from the stash's directory to the temporary one, for the clean-up after a crash
	aliasPrefix = "quorate-stash-"

	personsAliasRecord = "person-alias" // like aliasRecord
)

// createScriptsDir creates the directory for a stash's scripts, and returns a path to it that PATH can contain.
func createScriptsDir(stashDir string) (string, error) {
	scripts := filepath.Join(stashDir, scriptsName)
	if err := os.MkdirAll(scripts, 0o755); err != nil || fitsInPath(scripts) {
		return scripts, err
	}
	return createAlias(stashDir, aliasRecord)
}

// createAlias returns a new alias of a stash's scripts, and notes it in the record with the given name.
func createAlias(stashDir, record string) (string, error) {
	parent := os.TempDir()
	if !fitsInPath(parent) {
		parent = "/tmp"
	}
	private, err := os.MkdirTemp(parent, aliasPrefix)
	if err != nil {
		return "", err
	}
	alias := filepath.Join(private, scriptsName)
	return alias, errors.Join(os.Symlink(private, filepath.Join(stashDir, record)), os.Symlink(filepath.Join(stashDir, scriptsName), alias))
}

// PersonEnv is like [Tree.AgentEnv], but the variables stay valid after the isolation has ended.
func (t *Tree) PersonEnv(ctx context.Context, env []string) ([]string, error) {
	gitDir := t.gitDir(ctx)
	if gitDir == "" {
		return nil, ErrDamaged
	}
	alias, err := createAlias(filepath.Join(gitDir, git.StashDir), personsAliasRecord)
	return withScripts(env, alias), err
}

func fitsInPath(dir string) bool {
	return filepath.IsAbs(dir) && !strings.ContainsRune(dir, os.PathListSeparator)
}

// recordedAlias returns the alias that a record names, or "". It checks the path, because an agent can change the record.
func recordedAlias(stashDir, record string) string {
	private, err := os.Readlink(filepath.Join(stashDir, record))
	if err != nil || !strings.HasPrefix(filepath.Base(private), aliasPrefix) {
		return ""
	}
	return filepath.Join(private, scriptsName)
}

// removeScriptsAlias deletes a stash's alias, if it has one. It deletes only a link and an empty directory.
func removeScriptsAlias(stashDir string) {
	if alias := recordedAlias(stashDir, aliasRecord); alias != "" {
		_ = os.Remove(alias) // a reboot may have deleted both
		_ = os.Remove(filepath.Dir(alias))
	}
}

// redirectPersonsAlias points a person's alias, if the stash has one, at git's own programs.
func redirectPersonsAlias(stashDir string) {
	alias := recordedAlias(stashDir, personsAliasRecord)
	programs, err := os.Readlink(filepath.Join(stashDir, scriptsName, programsLink))
	if alias != "" && err == nil && os.Remove(alias) == nil {
		_ = os.Symlink(programs, alias) // only a process that outlives the shell needs it
	}
}
