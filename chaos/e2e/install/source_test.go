//go:build e2e

package install

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/chaos/internal/releases"
)

const (
	root          = "../../.."
	pythonSDK     = "node/client/python"
	typescriptSDK = "node/client/typescript/quorate"
)

var latestRelease = releases.All[len(releases.All)-1]

// copySource copies the files below the paths that Git does not ignore, and returns the new root.
func copySource(t *testing.T, paths ...string) string {
	t.Helper()
	need(t, "git", "ls-files", "--error-unmatch", root+"/go.mod")
	dir := t.TempDir()
	names := run(t, root, append([]string{"git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"}, paths...)...)
	for name := range strings.SplitSeq(strings.TrimSuffix(names, "\x00"), "\x00") {
		b, err := os.ReadFile(filepath.Join(root, name))
		if errors.Is(err, os.ErrNotExist) {
			continue // an uncommitted deletion
		}
		must(t, err)
		write(t, filepath.Join(dir, name), b)
	}
	return dir
}

// commit makes a repository of a directory, and returns its URL for pip and npm.
func commit(t *testing.T, dir string) string {
	t.Helper()
	git(t, dir, "init")
	git(t, dir, "add", ".")
	git(t, dir, "commit", "-m", "Add the source")
	return "git+file://" + dir
}

// git ignores the user's configuration, which may ask for signatures or run hooks.
func git(t *testing.T, dir string, args ...string) string {
	t.Helper()
	argv := []string{"env", "GIT_CONFIG_GLOBAL=" + os.DevNull, "git", "-c", "user.name=test", "-c", "user.email=test@example.org", "-c", "maintenance.auto=false"}
	return run(t, dir, append(argv, args...)...)
}

// need skips the test unless a command succeeds.
func need(t *testing.T, argv ...string) {
	t.Helper()
	if err := exec.Command(argv[0], argv[1:]...).Run(); err != nil {
		t.Skipf("needs %q: %v", argv, err) // not part of the Go toolchain
	}
}

func run(t *testing.T, dir string, argv ...string) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	cmd.Dir = dir
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%q: %v\n%s%s", argv, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

func read(t *testing.T, path ...string) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(path...))
	must(t, err)
	return b
}

func write(t *testing.T, path string, content []byte) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.WriteFile(path, content, 0o600))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
