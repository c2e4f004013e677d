package hook

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/cmd/quorate/internal/git"
	"github.com/quorate/quorate/node/client"
)

// git commit --all stages the files in a temporary index, which it names to the hook.
func TestCommitCheckReadsTheIndexOfTheCommit(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("needs git") // optional tool
	}
	for _, name := range []string{"HOME", "XDG_CONFIG_HOME", "XDG_CACHE_HOME"} {
		t.Setenv(name, t.TempDir())
	}
	t.Setenv("GIT_CONFIG_NOSYSTEM", "1")
	t.Setenv("QUORATE_CREW", "")
	t.Setenv("GIT_INDEX_FILE", filepath.Join(t.TempDir(), "index"))
	t.Chdir(t.TempDir())
	if err := os.WriteFile("a.go", nil, 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := git.Output(t.Context(), "", "init"); err != nil {
		t.Fatal(err)
	}
	if _, err := (git.Options{Env: []string{"GIT_INDEX_FILE=" + os.Getenv("GIT_INDEX_FILE")}}).Run(t.Context(), "add", "a.go"); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	err := CheckCommit(t.Context(), &out, func() (*client.Client, error) { return nil, errors.New("no cluster") })
	if err != nil || !strings.Contains(out.String(), "cannot check reservations: no cluster") {
		t.Errorf("the check did not see the staged file: %q, %v", &out, err)
	}
}
