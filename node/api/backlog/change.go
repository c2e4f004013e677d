package backlog

// Change describes a task's diff against the target branch, for a person who reviews it.
type Change struct {
	Files   int        `json:"files"`
	Added   int        `json:"added"`           // lines
	Deleted int        `json:"deleted"`         // lines
	Stats   []FileStat `json:"stats,omitempty"` // at most [MaxStats]
	Flags   []Flag     `json:"flags,omitempty"`
	// AcceptedBy is the person who accepted the change despite its flags or an open question.
	AcceptedBy string `json:"accepted_by,omitempty"`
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

// Flag is a reason to hold a change for a person.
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
