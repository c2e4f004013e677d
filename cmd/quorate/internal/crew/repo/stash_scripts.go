package repo

// PATH cannot name a directory whose path contains a colon. The stash's scripts then get an alias: a symbolic link
// in a new temporary directory that only the user can access. The scripts themselves stay in the repository, so the
// temporary file system need not allow execution. Each turn has a new alias, so a reboot may delete the old one.

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
)

const (
	scriptsName = "bin"       // in the stash's directory, and in the temporary one
	aliasRecord = "bin-alias" // links from the stash's directory to the temporary one, for the clean-up after a crash
	aliasPrefix = "quorate-stash-"
)

// createScriptsDir creates the directory for a stash's scripts, and returns a path to it that PATH can contain.
func createScriptsDir(stashDir string) (string, error) {
	scripts := filepath.Join(stashDir, scriptsName)
	if err := os.MkdirAll(scripts, 0o755); err != nil || fitsInPath(scripts) {
		return scripts, err
	}
	parent := os.TempDir()
	if !fitsInPath(parent) {
		parent = "/tmp"
	}
	private, err := os.MkdirTemp(parent, aliasPrefix)
	if err != nil {
		return "", err
	}
	alias := filepath.Join(private, scriptsName)
	return alias, errors.Join(os.Symlink(private, filepath.Join(stashDir, aliasRecord)), os.Symlink(scripts, alias))
}

func fitsInPath(dir string) bool {
	return filepath.IsAbs(dir) && !strings.ContainsRune(dir, os.PathListSeparator)
}

// removeScriptsAlias deletes a stash's alias, if it has one. It deletes only a link and an empty directory, because
// an agent can change the record.
func removeScriptsAlias(stashDir string) {
	private, err := os.Readlink(filepath.Join(stashDir, aliasRecord))
	if err != nil || !strings.HasPrefix(filepath.Base(private), aliasPrefix) {
		return
	}
	_ = os.Remove(filepath.Join(private, scriptsName)) // a reboot may have deleted both
	_ = os.Remove(private)
}
