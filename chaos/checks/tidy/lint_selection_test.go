//go:build integration && unix

package tidy

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// shell runs a script in the checkout, with the path of the repository's folder .ci in $1, and returns its output.
func (c checkout) shell(script string) string {
	c.t.Helper()
	ci, err := filepath.Abs(filepath.Join(root, ".ci"))
	if err != nil {
		c.t.Fatal(err)
	}
	cmd := exec.CommandContext(c.t.Context(), "bash", "-euo", "pipefail", "-c", script, "bash", ci)
	cmd.Dir = c.dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "CI_BASE=HEAD"}
	out, err := cmd.CombinedOutput()
	if err != nil {
		c.t.Fatalf("%s: %v: %s", script, err, out)
	}
	return strings.TrimSpace(string(out))
}

func TestLintersSelectNewFiles(t *testing.T) {
	requireGit(t)
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	c := checkout{t, t.TempDir()}
	c.git("init")
	c.shell("touch old.py deleted.py other.go; echo ignored.py >.gitignore")
	c.commit()
	c.shell("rm deleted.py; mkdir testdata; touch ignored.py 'testdata/né w.py'")
	got := c.shell(`"$1/files" '*.py' | xargs -0 printf '%s\n' | sort`)
	if want := "old.py\ntestdata/né w.py"; got != want {
		t.Errorf("selected %q, want %q", got, want)
	}
}

func TestGateLintsOnlyTheChangedModules(t *testing.T) {
	requireGit(t)
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	c := checkout{t, t.TempDir()}
	c.git("init")
	for _, name := range []string{"go.mod", "a/go.mod", "ab/go.mod", "b/c/go.mod", "d/testdata/e/go.mod"} {
		c.writeLines(name, 1)
	}
	c.commit()
	for _, name := range []string{"x.go", "ab/go.mod", "b/c/deep/x.go", "d/testdata/e/x.go"} {
		c.writeLines(name, 2)
	}
	got := c.shell(`source "$1/lib.sh"; changed_modules | xargs`)
	if want := "./ab ./b/c"; got != want {
		t.Errorf("selected %q, want %q", got, want)
	}
}
