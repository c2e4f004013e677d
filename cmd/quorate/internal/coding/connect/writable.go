package connect

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/coding/worktree"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
)

// readSettings returns a file's contents, or nil if it does not exist.
func readSettings(path string) ([]byte, error) {
	st, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil && !st.Mode().IsRegular() {
		return nil, errors.New("not a regular file")
	}
	return os.ReadFile(path)
}

// writable returns an error unless path leads to a file of this user that may be replaced or created.
func writable(home, project, path string) error {
	top := cmp.Or(project, home)
	if !strings.HasPrefix(path, top+string(filepath.Separator)) {
		top = filepath.Dir(path) // an environment variable moved the agent's directory
	}
	for at := path; len(at) > len(top); at = filepath.Dir(at) {
		link, err := os.Lstat(at)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		st, err := os.Stat(at)
		if err != nil {
			return fmt.Errorf("%s is a broken link to %s", at, worktree.Resolve("", at))
		}
		if err := cmp.Or(checkOwner(at, link), checkOwner(worktree.Resolve("", at), st)); err != nil {
			return err
		}
	}
	target := worktree.Resolve("", path)
	if _, inside := worktree.Rel(worktree.Resolve("", top), target); project != "" && !inside {
		// The link may have come with a clone, and its target may be the settings of all projects.
		return fmt.Errorf("it links to %s, outside the project", target)
	}
	for _, at := range []string{target, filepath.Dir(target)} {
		if st, err := os.Stat(at); err == nil && st.Mode()&0o200 == 0 {
			return fmt.Errorf("%s is read-only", at)
		}
	}
	return nil
}

func isLink(path string) bool {
	_, err := os.Readlink(path)
	return err == nil
}

// skipSharedFiles skips the files that links make another agent's settings too. An entry names one agent's
// login, so the second agent would replace the entry of the first.
func (p *agentPlan) skipSharedFiles(earlier []agentPlan) {
	owners := map[string]string{}
	for _, other := range earlier {
		for _, f := range other.files {
			owners[worktree.Resolve("", f.Path)] = other.Name
		}
	}
	for _, x := range logins.Agents() {
		for _, c := range x.Changes {
			owners[worktree.Resolve("", c.Path)] = x.Program
		}
	}
	for i, f := range p.files {
		if owner := owners[worktree.Resolve("", f.Path)]; owner != "" && owner != p.Name {
			p.files[i].problem = fmt.Errorf("%s uses the same file, and each agent needs its own", owner)
		}
	}
}
