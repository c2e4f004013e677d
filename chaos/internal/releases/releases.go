package releases

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger"
)

// Release is a commit that users run.
type Release struct {
	Commit string
	Format uint8 // the newest ledger format that it supports
}

// All lists the releases, oldest first.
var All = []Release{
	{"5c1d095", ledger.Format1},
	{"2074e12", ledger.Format2},
	{"688a257", ledger.Format2},
	{"554ff1b", ledger.Format3},
	{"e3ee4be", ledger.Format4},
	{"b5ab321a", ledger.Format5},
	{"7b2c5663", ledger.Format6},
	{"fe046e8f", ledger.Format7},
	{"356e1cfd", ledger.Format8},
}

// git runs a git command at the top of the repository. If the release's commit
// is missing it skips the test, or fails it if QUORATE_TEST_HISTORY is set.
func (r Release) git(t testing.TB, args ...string) string {
	t.Helper()
	if out, err := exec.Command("git", "cat-file", "-e", r.Commit+"^{commit}").CombinedOutput(); err != nil {
		stop := t.Skipf // a source archive has no history
		if os.Getenv("QUORATE_TEST_HISTORY") != "" {
			stop = t.Fatalf
		}
		stop("release %s needs a clone with full history: %v %s", r.Commit, err, out)
	}
	return run(t, run(t, ".", "git", "rev-parse", "--show-toplevel"), "git", args...)
}

// Lines returns the lines that a golden list had in this release. Some lines may have been recorded after
// the release commit, so it also reads the commit that added the release's data fixture.
func (r Release) Lines(t testing.TB, list string) (lines []string) {
	t.Helper()
	recorded := r.git(t, "log", "--diff-filter=A", "--format=%H", "--", "node/testdata/released/"+r.Commit+".tar.zst")
	for _, commit := range append(strings.Fields(recorded), r.Commit) {
		if r.git(t, "ls-tree", commit, list) != "" {
			lines = append(lines, strings.Split(r.git(t, "show", commit+":"+list), "\n")...)
		}
	}
	slices.Sort(lines)
	return slices.Compact(lines)
}

// Source extracts the release into a temporary directory and returns its path.
func (r Release) Source(t testing.TB) string {
	t.Helper()
	dir := t.TempDir()
	archive := filepath.Join(dir, "source.tar")
	r.git(t, "archive", "-o", archive, r.Commit)
	run(t, dir, "tar", "-xf", archive)
	return dir
}

// Binary builds the release and returns the path of its executable. With -trimpath the Go build cache
// ignores the directory, so a second build only links. The build inherits GOFLAGS and adds no compiler
// flags, so it shares unchanged packages with the caller's own -trimpath builds.
func (r Release) Binary(t testing.TB) string {
	t.Helper()
	dir := r.Source(t)
	binary := filepath.Join(dir, "released")
	argv := []string{"env", "GOGC=300", "go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w", "-o", binary, "./cmd/quorate"}
	if _, err := exec.LookPath("flock"); err == nil { // concurrent tests would each compile the same packages
		argv = append([]string{"flock", r.git(t, "rev-parse", "--show-toplevel")}, argv...)
	}
	run(t, dir, argv[0], argv[1:]...)
	return binary
}

func run(t testing.TB, dir, name string, args ...string) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s", cmd.Args, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}
