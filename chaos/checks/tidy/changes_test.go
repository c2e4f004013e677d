//go:build integration

package tidy

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestChangedLinesHaveNoUnrelatedAssignment(t *testing.T) {
	requireGit(t)
	if _, err := os.Stat(filepath.Join(root, ".git")); err != nil {
		t.Skip("the source has no git history, so no line counts as changed")
	}
	report(t, addedAssignments(checkout{t, root}.changedFiles()))
}

func requireGit(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("git is not installed")
	}
}

// checkout is a git working tree.
type checkout struct {
	t   *testing.T
	dir string
}

// try runs git and returns its output. It ignores the variables by which a git hook would select another repository.
func (c checkout) try(args ...string) (string, error) {
	cmd := exec.CommandContext(c.t.Context(), "git", args...)
	cmd.Dir = c.dir
	cmd.Env = slices.DeleteFunc(cmd.Environ(), func(v string) bool {
		name, _, _ := strings.Cut(v, "=")
		return slices.Contains([]string{"GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE"}, name)
	})
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: %s", strings.Join(args, " "), err, stderr.String())
	}
	return strings.TrimSuffix(string(out), "\n"), nil
}

func (c checkout) git(args ...string) string {
	c.t.Helper()
	out, err := c.try(args...)
	if err != nil {
		c.t.Fatal(err)
	}
	return out
}

// base returns the commit that the working tree is compared with, like base_commit in .ci/lib.sh.
func (c checkout) base() string {
	if base := os.Getenv("CI_BASE"); base != "" {
		return base
	}
	head := c.git("rev-parse", "HEAD")
	if fork, err := c.try("merge-base", "HEAD", "@{upstream}"); err == nil && fork != head {
		return fork
	}
	if parent, err := c.try("rev-parse", "--verify", "HEAD~"); err == nil {
		return parent
	}
	return head // the first commit, or a shallow clone
}

// changedFiles returns the Go files that differ from the base commit, as they were there and as they are now.
func (c checkout) changedFiles() (before, after []*file) {
	base := c.base()
	differing := func(filter string) []string {
		return splitPaths(c.git("diff", "-z", "--name-only", "--no-renames", "--diff-filter="+filter, base, "--", "*.go"))
	}
	for _, name := range differing("DM") {
		// A file that did not parse, such as test data, has no statement that could have moved.
		if f, err := parse(name, []byte(c.git("cat-file", "blob", base+":"+name))); err == nil {
			before = append(before, f)
		}
	}
	untracked := splitPaths(c.git("ls-files", "-z", "--others", "--exclude-standard", "--", "*.go"))
	changed := append(differing("AM"), untracked...)
	after = slices.DeleteFunc(load(c.t, c.dir).files, func(f *file) bool { return !slices.Contains(changed, f.name) })
	return before, after
}

func splitPaths(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == 0 })
}

func (c checkout) write(name, statements string) {
	c.t.Helper()
	if err := os.WriteFile(filepath.Join(c.dir, name), program(statements), 0o600); err != nil {
		c.t.Fatal(err)
	}
}

func (c checkout) commit() {
	c.t.Helper()
	c.git("add", ".")
	c.git("-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "--message=change")
}

func TestChangesAreFoundInGit(t *testing.T) {
	requireGit(t)
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Setenv("CI_BASE", "")
	c := checkout{t, t.TempDir()}
	expect := func(situation string, want ...string) {
		t.Helper()
		if got := places(addedAssignments(c.changedFiles())); !slices.Equal(got, want) {
			t.Errorf("%s: found %q, want %q", situation, got, want)
		}
	}
	c.git("init")
	c.write("old.go", "if old = 1; b {}")
	c.write("source.go", "if moves = 1; b {}")
	c.commit()
	c.git("branch", "published")
	expect("the only commit")

	c.write("second.go", "if second = 1; b {}")
	c.commit()
	c.write("third.go", "if third = 1; b {}")
	c.commit()
	expect("no upstream branch", "third.go:3")
	c.git("branch", "--set-upstream-to=published")
	expect("ahead of the upstream branch", "second.go:3", "third.go:3")
	c.git("branch", "--force", "published")
	expect("level with the upstream branch", "third.go:3")
	t.Setenv("CI_BASE", "HEAD")
	expect("CI_BASE is the last commit")

	c.git("mv", "old.go", "renamed.go")
	c.write("source.go", "")
	c.write("target.go", "g()\nif moves = 1; b {}")
	expect("a moved file and a moved statement")

	c.write("source.go", "if uncommitted = 1; b {}")
	c.write("untracked.go", "if untracked = 1; b {}")
	expect("uncommitted and untracked files", "source.go:3", "untracked.go:3")
}
