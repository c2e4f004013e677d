//go:build e2e && !race

package conformance_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// An sdk is an installed SDK, and the command that runs its interpreter.
type sdk struct {
	name      string
	argv, env []string
}

// installers install each SDK into an empty directory, without a network.
var installers = map[string]func(t *testing.T, dir string) sdk{
	"python": func(t *testing.T, dir string) sdk {
		python := findPython(t)
		run(t, dir, python, "-m", "pip", "wheel", "--no-index", absolute(t, "../../python"))
		wheels, err := filepath.Glob(filepath.Join(dir, "quorate-*.whl"))
		must(t, err)
		return installPython(t, dir, python, "sync", wheels[0])
	},
	"python async": func(t *testing.T, dir string) sdk {
		python, repository := findPython(t), filepath.Join(dir, "repository")
		if _, err := exec.LookPath("git"); err != nil {
			t.Skip("needs git") // not part of the Go toolchain
		}
		must(t, os.CopyFS(filepath.Join(repository, "node/client/python"), os.DirFS("../../python")))
		run(t, repository, "git", "init")
		run(t, repository, "git", "add", ".")
		run(t, repository, "git", "-c", "user.name=test", "-c", "user.email=test@example.org", "-c", "commit.gpgsign=false", "commit", "-m", "Add the package")
		return installPython(t, dir, python, "async", "git+file://"+repository+"#subdirectory=node/client/python")
	},
	"typescript": func(t *testing.T, dir string) sdk {
		source := absolute(t, "../../typescript/quorate")
		tsc := filepath.Join(source, "node_modules/.bin/tsc")
		if _, err := os.Stat(tsc); err != nil {
			t.Skip("needs npm ci in node/client/typescript/quorate") // Node.js is not part of the Go toolchain
		}
		run(t, source, "npm", "pack", "--pack-destination", dir)
		archives, err := filepath.Glob(filepath.Join(dir, "quorate-*.tgz"))
		must(t, err)
		program, err := os.ReadFile("testdata/agent.ts")
		must(t, err)
		must(t, os.WriteFile(filepath.Join(dir, "agent.ts"), program, 0o600))
		must(t, os.WriteFile(filepath.Join(dir, "package.json"), []byte(`{"type":"module"}`), 0o600))
		run(t, dir, "npm", "install", "--offline", "--no-audit", archives[0])
		run(t, dir, tsc, "--strict", "--skipDefaultLibCheck", "--module", "nodenext", "agent.ts")
		return sdk{argv: []string{"node", filepath.Join(dir, "agent.js")}}
	},
	"go": func(t *testing.T, dir string) sdk {
		if *goAgent != "" {
			return sdk{argv: []string{*goAgent}}
		}
		run(t, ".", "go", "build", "-o", filepath.Join(dir, "agent"), "testdata/agent.go", "testdata/flow.go")
		return sdk{argv: []string{filepath.Join(dir, "agent")}}
	},
}

// TestPythonSourceArchive runs steps with the sdist. TestConformance installs the wheel and a Git repository.
func TestPythonSourceArchive(t *testing.T) {
	python, dir := findPython(t), t.TempDir()
	const build = "import sys; sys.path.insert(0, 'build_backend'); import backend; backend.build_sdist(sys.argv[1])"
	run(t, "../../python", python, "-B", "-c", build, dir)
	archives, err := filepath.Glob(filepath.Join(dir, "quorate-*.tar.gz"))
	must(t, err)
	installed := installPython(t, dir, python, "sync", archives[0])
	installed.name = "python"
	inTurn(nil, repeatedNames)(newFixture(t, startCluster(t), installed))
}

func findPython(t *testing.T) string {
	out, err := exec.Command("python3", "-c", "import pip, sys, tomllib; print(sys.executable, end='')").Output()
	if err != nil {
		t.Skip("needs Python 3.11 with pip") // not part of the Go toolchain
	}
	return string(out)
}

func installPython(t *testing.T, dir, python, style, requirement string) sdk {
	site := filepath.Join(dir, "site")
	run(t, dir, python, "-m", "pip", "install", "--no-index", "--target", site, requirement)
	for _, name := range []string{"quorate/py.typed", "quorate_worker.py"} {
		_, err := os.Stat(filepath.Join(site, name))
		must(t, err)
	}
	return sdk{argv: []string{python, absolute(t, "testdata/agent.py"), style}, env: []string{"PYTHONPATH=" + site}}
}

func run(t *testing.T, dir string, argv ...string) {
	t.Helper()
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%q: %v\n%s", argv, err, out)
	}
}

func absolute(t *testing.T, path string) string {
	path, err := filepath.Abs(path)
	must(t, err)
	return path
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
