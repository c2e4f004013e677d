//go:build e2e

package install

import (
	"bytes"
	"path/filepath"
	"testing"
)

func TestPipUpgradesTheLatestRelease(t *testing.T) {
	t.Parallel()
	need(t, "python3", "-c", "import pip, tomllib, venv")
	source := copySource(t, pythonSDK)
	released := buildWheel(t, latestRelease.Source(t))
	for name, requirement := range map[string]string{
		"git":       commit(t, source) + "#subdirectory=" + pythonSDK,
		"directory": filepath.Join(source, pythonSDK),
		"wheel":     buildWheel(t, source),
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			python := filepath.Join(dir, "bin/python")
			run(t, dir, "python3", "-m", "venv", "--without-pip", ".")
			pip(t, dir, "--python", python, "install", "--no-compile", released)
			pip(t, dir, "--python", python, "install", "--no-compile", "-U", requirement)
			got := run(t, dir, python, "-I", "-c", "from importlib.metadata import version; print(version('quorate'))")
			if want := currentVersion(t); got != want {
				t.Errorf("version %s is installed, want %s", got, want)
			}
			installed := run(t, dir, python, "-I", "-c", "import quorate; print(quorate.__path__[0])")
			modules, err := filepath.Glob(filepath.Join(source, pythonSDK, "quorate/*.py"))
			must(t, err)
			for _, module := range modules {
				if file := filepath.Base(module); !bytes.Equal(read(t, installed, file), read(t, module)) {
					t.Errorf("the installed %s differs from the source", file)
				}
			}
		})
	}
}

func buildWheel(t *testing.T, source string) string {
	t.Helper()
	dir := t.TempDir()
	pip(t, dir, "wheel", filepath.Join(source, pythonSDK))
	return filepath.Join(dir, "quorate-"+versionIn(t, source, pyproject)+"-py3-none-any.whl")
}

func pip(t *testing.T, dir string, args ...string) {
	t.Helper()
	argv := append([]string{"python3", "-m", "pip", "--disable-pip-version-check", "--no-cache-dir"}, args...)
	run(t, dir, append(argv, "--no-index")...)
}
