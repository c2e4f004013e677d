package backlog

import (
	"fmt"
	"strings"
)

// Change describes a task's diff against the target branch, for a person who reviews it.
type Change struct {
	Files   int        `json:"files"`
	Added   int        `json:"added"`           // lines
	Deleted int        `json:"deleted"`         // lines
	Stats   []FileStat `json:"stats,omitempty"` // at most [MaxStats]
	Flags   []Flag     `json:"flags,omitempty"`
	// AcceptedBy is the person who accepted the change despite its flags or an open question.
	AcceptedBy string `json:"accepted_by,omitempty"`
	// Diff is an excerpt of the patch, flagged files first. It is set until the change is merged.
	Diff string `json:"diff,omitempty"`
}

// String returns the totals and the first paths, as in "2 files, +10 -3: cart.js, cart.test.js".
func (c *Change) String() string {
	const shown = 3
	var paths []string
	for _, f := range c.Stats[:min(len(c.Stats), shown)] {
		paths = append(paths, f.Path)
	}
	if c.Files > len(paths) {
		paths = append(paths, "…")
	}
	noun := "files"
	if c.Files == 1 {
		noun = "file"
	}
	return strings.TrimSuffix(fmt.Sprintf("%d %s, +%d -%d: %s", c.Files, noun, c.Added, c.Deleted, strings.Join(paths, ", ")), ": ")
}

// MaxStats limits the files that a [Change] lists.
const MaxStats = 50

// FileStat is one line of a diffstat.
type FileStat struct {
	Path    string `json:"path"`
	Added   int    `json:"added"`
	Deleted int    `json:"deleted"`
	Binary  bool   `json:"binary,omitempty"`
}

// Lines returns the line counts, as in "+10 -3", or "binary".
func (f FileStat) Lines() string {
	if f.Binary {
		return "binary"
	}
	return fmt.Sprintf("+%d -%d", f.Added, f.Deleted)
}

// Flag is a reason to hold a change for a person. A flag of the kind "warning" is only reported.
type Flag struct {
	Kind   string `json:"kind"`
	Path   string `json:"path,omitempty"`
	Detail string `json:"detail"`
}

// The values of [Flag.Kind].
const (
	FlagUnfinished = "unfinished" // the agent did not finish the task
	FlagTests      = "tests"      // tests were removed or weakened, or the way to run them changed
	FlagSecret     = "secret"
	FlagArtifact   = "artifact" // a large binary or a build product
	FlagDropped    = "dropped"  // the agent wrote a file that is not in the commit
)

// TestFailure is the last failed run of the tests or of a git hook on a task's change.
type TestFailure struct {
	Output string `json:"output"`        // an excerpt that includes the failures
	Log    string `json:"log,omitempty"` // where the whole output is
	// Flaky means that the same change then passed, and was merged.
	Flaky bool `json:"flaky,omitempty"`
}
