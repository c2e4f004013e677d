package probe

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"testing"
	"testing/fstest"
)

// project has two packages. Its tests load them from $A_PATH and $B_PATH, or else from the current directory.
var project = map[string]string{
	"a/core.sh":       "a=1",
	"b/core.sh":       "b=2",
	"README.md":       "text",
	"tests/helper.sh": `load() { . "$1/core.sh"; }`,
	"all.sh":          `set -e; . tests/helper.sh; load "${A_PATH:-a}"; load "${B_PATH:-b}"; test "$a$b" = 12`,
}

// newProbe returns a probe that has observed the tests. The commands find the checkout in $C.
func newProbe(t *testing.T, setup, test string) *Probe {
	dir := t.TempDir()
	p := &Probe{Checkout: dir + "/my checkout", Worktree: dir + "/tree", Dir: dir + "/tree", Test: test, Setup: setup}
	p.Env = []string{"PATH=/usr/bin:/bin", "HOME=" + dir, "C=" + p.Checkout}
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	commit := fstest.MapFS{}
	for name, content := range project {
		p.Files = append(p.Files, name)
		commit[name] = &fstest.MapFile{Data: []byte(content)}
	}
	must(os.CopyFS(p.Checkout, commit))
	sh := func(line string) bool {
		cmd := exec.Command("sh", "-c", line)
		cmd.Dir, cmd.Env = p.Dir, p.Env
		return cmd.Run() == nil
	}
	p.Run = func(context.Context, ...string) (bool, error) { return sh(test), nil }
	p.Prepare = func(_ context.Context, edit func() error) (bool, error) {
		must(os.RemoveAll(p.Worktree))
		must(os.CopyFS(p.Worktree, commit))
		must(edit())
		return sh(setup), nil
	}
	if passed, err := p.passesWith(t.Context(), nil, ""); !passed {
		t.Fatalf("the base fails: %v", err)
	}
	return p
}

func TestCheck(t *testing.T) {
	const (
		site    = "~/env/lib/python3.12/site-packages"
		install = "mkdir -p ~/env/bin " + site + `; echo "$C/b" > ` + site + "/b.pth; echo 'export B_PATH=\"$(cat " + site + "/*.pth)\"' > ~/env/bin/activate"
		link    = `mkdir -p "$C/node_modules/@x"; ln -s ../../b "$C/node_modules/@x/b"; ln -s "$C/node_modules" .`
	)
	for _, c := range []struct {
		name, setup, test, want string
		needsReads              bool
	}{
		{"sound", "", "sh all.sh", "sees", false},
		{"no tests", install, "true", "blind", false},
		{"checker in the checkout", "", `sh "$C/all.sh"`, "sees", false},
		{"built by the setup", "cp -R b out", "B_PATH=out sh all.sh", "sees", false},
		{"overridden install", install, ". ~/env/bin/activate; B_PATH=b sh all.sh", "sees", false},
		{"search during the tests", "", `grep -r x "$C"; sh all.sh`, "sees", false},
		{"cd", "", `cd "$C" && sh all.sh`, "b/core.sh", false},
		{"one package", "", `B_PATH="$C/b" sh all.sh`, "b/core.sh", false},
		{"editable install", install, ". ~/env/bin/activate; sh all.sh", "b/core.sh", false},
		{"workspace link", link, "B_PATH=node_modules/@x/b sh all.sh", "b/core.sh", false},
		{"unused install", install, ". ~/env/bin/activate; test -s README.md", "blind", true},
		{"copied by the setup", `cp -R "$C" out`, "cd out; sh all.sh", "b/core.sh", true},
		{"both copies", "", `sh all.sh && B_PATH="$C/b" sh all.sh`, "b/core.sh", true},
		{"linter and unknown route", "", `sh -n b/*.sh && B_PATH="$(printenv C)/b" sh all.sh`, "b/core.sh", true},
	} {
		for mode, reads := range map[string]bool{"with reads": true, "without reads": false} {
			if c.needsReads && !reads {
				continue
			}
			t.Run(c.name+" "+mode, func(t *testing.T) {
				t.Parallel()
				p := newProbe(t, c.setup, c.test)
				if !reads {
					p.reads = nil
				} else if p.reads == nil {
					t.Skip("needs inotify") // the other mode covers this system
				}
				res, err := p.Check(t.Context())
				ok := c.want == "sees" && res.Sees
				ok = ok || c.want == "blind" && res.Blind
				ok = ok || strings.Contains(strings.Join(res.Leaked, " "), c.want)
				if !ok || err != nil {
					t.Errorf("got %+v, %v; want %s", res, err, c.want)
				}
			})
		}
	}
}

func TestSharedInstall(t *testing.T) {
	for env, want := range map[string]bool{"~/env": true, "./env": false} {
		site := env + "/lib/python3.12/site-packages"
		p := newProbe(t, "mkdir -p "+site+"; pwd > "+site+"/a.pth", ": "+env+"/bin/python")
		if got := p.SharedInstall(); (got != "") != want {
			t.Errorf("%s: got %q, want shared = %t", env, got, want)
		}
	}
}

func TestImportsShowWithoutReadsWhetherAnInstallIsUsed(t *testing.T) {
	p := &Probe{Checkout: t.TempDir(), Files: []string{"core.py"}}
	install := p.into(viaEditable+"a.pth", []string{p.Checkout})[0]
	for name, want := range map[string]bool{realPath(p.Checkout) + "/core.py": false, "/lib/os.py": true} {
		p.imports = map[string]bool{name: true}
		if got := p.unused(install); got != want {
			t.Errorf("after importing %s: unused is %t, want %t", name, got, want)
		}
	}
}

func TestNamesakeIsNoCopy(t *testing.T) {
	p := &Probe{Worktree: t.TempDir()}
	if err := os.CopyFS(p.Worktree, fstest.MapFS{"setup.py": {}, "lib/__init__.py": {}, "sub/pyproject.toml": {}}); err != nil {
		t.Fatal(err)
	}
	for source, want := range map[string]bool{
		"pkg/a.py": true, "src/pkg/a.py": true, "sub/src/pkg/a.py": true,
		"a.py": false, "mypkg/a.py": false, "lib/pkg/a.py": false, "third_party/pkg/a.py": false,
	} {
		if got := p.isCopy("/env/site-packages/pkg/a.py", source); got != want {
			t.Errorf("%s: got %t, want %t", source, got, want)
		}
	}
}
