package hook

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding/shell"
	"github.com/quorate/quorate/cmd/quorate/internal/git"
)

// revision is what is checked out in a directory.
type revision struct {
	Commit    string `json:"commit,omitempty"` // empty outside a repository and before the first commit
	Branch    string `json:"branch,omitempty"` // empty if HEAD is detached
	Directory string `json:"directory"`
}

func revisionOf(ctx context.Context, dir string) revision {
	r := revision{Directory: dir}
	r.Commit, _ = git.Output(ctx, dir, "rev-parse", "--verify", "HEAD")
	r.Branch, _ = git.Output(ctx, dir, "branch", "--show-current")
	return r
}

func (r revision) String() string {
	text := r.Directory + " with no commit"
	if r.Commit != "" {
		text = r.Directory + " at commit " + r.Commit[:min(len(r.Commit), 12)]
	}
	if r.Branch != "" {
		text += " (branch " + r.Branch + ")"
	}
	return text
}

// effectSource is the local state that an approval is bound to, in addition to the command line.
type effectSource struct {
	revision
	Repositories []revision        `json:"repositories,omitempty"` // other working trees that the command names
	Files        map[string]string `json:"files,omitempty"`        // versions of scripts and SQL files, by path
	Statement    string            `json:"statement,omitempty"`    // the first one that a pattern matched
}

// add records the repositories and files that one command names.
func (s *effectSource) add(ctx context.Context, e *shell.Effect) {
	for _, root := range e.Repositories {
		if root = resolvedDir(root); !slices.ContainsFunc(s.Repositories, func(r revision) bool { return r.Directory == root }) {
			s.Repositories = append(s.Repositories, revisionOf(ctx, root))
		}
	}
	for _, path := range e.Files {
		if s.Files[path] != "" {
			continue
		}
		if version := fileVersion(path); version != "" {
			s.Files[path] = version
		}
	}
	if s.Statement == "" {
		s.Statement = redactedExcerpt(e.Statement, MaxExcerpt)
	}
}

// fileVersion identifies the content of a regular file. It returns "" if there is none.
func fileVersion(path string) string {
	st, err := os.Stat(path)
	if err != nil || !st.Mode().IsRegular() {
		return ""
	}
	if st.Size() <= shell.MaxFileBytes {
		if b, err := os.ReadFile(path); err == nil {
			sum := sha256.Sum256(b)
			return "sha256:" + hex.EncodeToString(sum[:])
		}
	}
	return fmt.Sprintf("%d bytes, modified %s", st.Size(), st.ModTime().UTC().Format(time.RFC3339Nano))
}

// details returns the part of a task's description that follows the command and its directory.
func (s *effectSource) details() (text string) {
	const maxShown = 3
	for _, r := range s.Repositories[:min(len(s.Repositories), maxShown)] {
		text += "; uses " + r.String()
	}
	if s.Statement != "" {
		text += "; runs `" + s.Statement + "`"
	}
	return text
}
