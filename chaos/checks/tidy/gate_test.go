//go:build integration && unix

package tidy

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// writeLines writes a file with the given number of lines.
func (c checkout) writeLines(name string, count int) {
	c.t.Helper()
	path := filepath.Join(c.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		c.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(strings.Repeat("// line\n", count)), 0o600); err != nil {
		c.t.Fatal(err)
	}
}

// mostChanged returns the packages that the gate's stage e2e selects among the candidates, and its note on the others.
func (c checkout) mostChanged(candidates string) (selected, note string) {
	c.t.Helper()
	library, err := filepath.Abs(filepath.Join(root, ".ci", "lib.sh"))
	if err != nil {
		c.t.Fatal(err)
	}
	const script = `set -euo pipefail; source "$1"; printf '%s\n' $2 | only $(changed_packages) | most_changed 4 | xargs`
	cmd := exec.CommandContext(c.t.Context(), "bash", "-c", script, "bash", library, candidates)
	cmd.Dir = c.dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "CI_BASE=HEAD", "stage=e2e", "scratch=" + c.t.TempDir()}
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		c.t.Fatalf("%v: %s", err, stderr.String())
	}
	return strings.TrimSpace(string(out)), stderr.String()
}

func TestGateSelectsTheMostChangedPackages(t *testing.T) {
	requireGit(t)
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	const service = "./node/internal/work/e2etest"
	const candidates = "./a ./b ./c ./d ./e ./unchanged " + service
	c := checkout{t, t.TempDir()}
	c.git("init")
	for _, name := range strings.Fields(candidates + " ./node/internal/work/tasks ./node/internal/work/steps ./other") {
		c.writeLines(name+"/x.go", 50)
	}
	c.commit()
	expect := func(situation, wantSelected, wantOmitted string) {
		t.Helper()
		selected, note := c.mostChanged(candidates)
		_, omitted, _ := strings.Cut(note, "PACKAGES=")
		if selected != wantSelected || strings.Trim(omitted, "'\n") != wantOmitted {
			t.Errorf("%s: selected %q with the note %q, want %q and a note that names %q", situation, selected, note, wantSelected, wantOmitted)
		}
	}
	expect("no change", "", "")

	c.writeLines("a/x.go", 51)
	c.writeLines("b/x.go", 10) // deleted lines count
	c.writeLines("c/untracked.go", 30)
	c.writeLines("d/testdata/a script.txt", 5)
	c.writeLines("other/x.go", 500) // has no real-time tests
	expect("four packages", "./b ./c ./d ./a", "")

	c.writeLines("e/x.go", 56)
	c.writeLines("node/internal/work/tasks/x.go", 54)
	c.writeLines("node/internal/work/steps/x.go", 54)
	expect("six packages, one of which tests two changed packages of its service", "./b ./c "+service+" ./e", "./d ./a")
}
