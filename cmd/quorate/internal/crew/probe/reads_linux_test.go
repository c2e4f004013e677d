package probe

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// probeWithScript is like newProbe, but the commit has one more file, whose directory in the checkout is in PATH.
func probeWithScript(t *testing.T, name, test string) *Probe {
	p := newProbe(t, "", `test -z "$F" || { `+test+`; }`)
	write := func(root string) error {
		file := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			return err
		}
		return os.WriteFile(file, []byte("total=3"), 0o644)
	}
	if err := write(p.Checkout); err != nil {
		t.Fatal(err)
	}
	p.Files = append(p.Files, name)
	p.Env = append(p.Env, "F="+filepath.Base(name), "PATH="+filepath.Join(p.Checkout, filepath.Dir(name))+":/usr/bin:/bin")
	prepare := p.Prepare
	p.Prepare = func(ctx context.Context, edit func() error) (bool, error) {
		return prepare(ctx, func() error { return errors.Join(write(p.Worktree), edit()) })
	}
	if passed, err := p.passesWith(t.Context(), nil, ""); !passed {
		t.Fatalf("the base fails: %v", err)
	}
	if p.reads == nil {
		t.Skip("needs inotify") // its limits are shared with other processes
	}
	return p
}

func TestAnyFileReadInTheCheckoutIsASuspect(t *testing.T) {
	const fromPath = `sh all.sh && . "$F" && test "$total" = 3`
	for name, test := range map[string]string{
		"bin/total":        fromPath,
		"scripts/total.sh": fromPath,
		"tests/total.sh":   fromPath,
		"data/rates.json":  fromPath,
		"docs/prompt.md":   fromPath,
		"conf/.app.toml":   fromPath,
		"bin/both":         "test -s bin/both && " + fromPath,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			res, err := probeWithScript(t, name, test).Check(t.Context())
			if !slices.Equal(res.Leaked, []string{name}) || res.Via != "PATH" || err != nil {
				t.Errorf("got %+v, %v; want a leak of %s through PATH", res, err, name)
			}
		})
	}
}

func TestReadsThatProveNoLeakAreListed(t *testing.T) {
	for _, c := range []struct {
		name, file, test string
		undecided        int
	}{
		{"unused PATH", "bin/deploy.sh", "true", 0},
		{"named checker", "bin/check", `sh "$C/bin/check"`, 1},
		{"helper of named tests", "tests/more.sh", `. "$C/tests/helper.sh"; . "$F"`, 2},
		{"git status", "bin/.gitignore", `. "$F"`, 1},
		{"search", "bin/total", `grep -r x "$C"`, len(project) + 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			res, err := probeWithScript(t, c.file, c.test+"; sh all.sh").Check(t.Context())
			if res.Leaked != nil || len(res.Undecided) != c.undecided || err != nil {
				t.Errorf("got %+v, %v; want no leak and %d undecided files", res, err, c.undecided)
			}
		})
	}
}

func TestHelperBesideANamedCheckerIsNoLeak(t *testing.T) {
	for _, c := range []struct {
		name, file, create, named string
		leak                      bool
	}{
		{"helper", "scripts/lib.sh", "touch", "scripts/check.sh", false},
		{"subdirectory", "scripts/sub/lib.sh", "touch", "scripts/check.sh", true},
		{"root", "total", "touch", "check.sh", true},
		{"named directory", "scripts/lib.sh", "mkdir -p", "scripts/cache", true},
		{"source file", "src/total.sh", "touch", "src/check.sh", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			res, err := probeWithScript(t, c.file, c.create+` "$C/`+c.named+`"; . "$F"; sh all.sh`).Check(t.Context())
			if slices.Contains(res.Leaked, c.file) != c.leak || slices.Contains(res.Undecided, c.file) == c.leak || err != nil {
				t.Errorf("got %+v, %v; want %s listed, with leak = %t", res, err, c.file, c.leak)
			}
		})
	}
}
