//go:build e2e

package crew

import (
	"context"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/quorate/quorate/node/api/backlog"
)

func TestRunRefusesTestsOfTheCheckout(t *testing.T) {
	f := newFixture(t)
	f.sh(f.root, "mkdir src; echo 'answer=42' > src/core.sh; git add .; git commit -qm code")
	a := f.agent("a", 1, f.obey)
	id := f.add("touch file")
	f.Setup = "ln -s " + f.root + "/src installed"
	f.Test = `cd installed && . ./core.sh && test "$answer" = 42`
	if err := f.try(); err == nil || !strings.Contains(err.Error(), "--setup") || len(a.seen()) > 0 {
		t.Fatalf("got %v after %d turns, want a refusal before the first", err, len(a.seen()))
	}
	f.expect("git status --porcelain; git branch --list night", "")
	f.Setup = "cp -R src installed"
	f.run()
	f.expectItem(id, backlog.Merged, "")
	f.expect("git diff --name-only main night", "file")
}

// pythonProject commits a package, and sets tests that import it from the returned directory.
func (f *fixture) pythonProject() (site string) {
	if _, err := exec.LookPath("python3"); err != nil {
		f.Skip("needs python3") // only the interpreter can show what it imports
	}
	site = f.TempDir() + "/site-packages"
	f.sh(f.root, "mkdir -p src/pkg "+site+"; touch pyproject.toml; echo 'answer = 42' > src/pkg/core.py; git add .; git commit -qm code")
	f.Test = "PYTHONPATH=" + site + " python3 -S -c 'from pkg.core import answer'"
	return site
}

func TestRunRefusesTestsOfAnInstalledCopy(t *testing.T) {
	f := newFixture(t)
	site := f.pythonProject()
	f.sh(site, "mkdir pkg; echo 'answer = 41' > pkg/core.py")
	f.Test = "grep -q answer src/pkg/core.py && " + f.Test // like a linter, which does see the worktree
	f.agent("a", 1, f.obey)
	if err := f.try(); err == nil || !strings.Contains(err.Error(), "site-packages/pkg/core.py") {
		t.Errorf("got %v, want a refusal that names the copy", err)
	}
}

func TestSharedInstallServesOneWorktreeAtATime(t *testing.T) {
	f := newFixture(t)
	site := f.pythonProject()
	logged := func(line string) string {
		return "echo begin >> " + site + "/log; " + line + "; status=$?; echo end >> " + site + "/log; exit $status"
	}
	f.Setup = logged("cp -R src/pkg " + site + "; cat src/pkg/core.py >> " + site + "/installed; " + f.Test)
	f.Test = logged(f.Test)
	f.agent("a", 3, f.obey)
	for _, name := range []string{"a", "b", "c"} {
		f.add("touch " + name)
	}
	f.run()
	f.expect("git diff --name-only main night", "a\nb\nc")
	f.expect("uniq -d "+site+"/log", "")
	f.expect("grep -v '^#' "+site+"/installed | sort -u", "answer = 42")
}

func TestInterruptedProbeRestoresTheInstall(t *testing.T) {
	f := newFixture(t)
	out := t.TempDir()
	f.sh(f.root, "mkdir src; echo : > src/core.sh; git add .; git commit -qm code; mkfifo "+out+"/broken")
	f.Setup = "cp -R src " + out
	f.Test = "sh " + out + "/src/core.sh || { echo > " + out + "/broken; sleep 600; }"
	f.agent("a", 1, f.obey)
	ctx, cancel := context.WithCancel(t.Context())
	var run sync.WaitGroup
	run.Go(func() { _, _ = Run(ctx, f.Config) }) // returns the interruption
	f.sh(out, "cat broken")
	cancel()
	run.Wait()
	f.expect("cat "+out+"/src/core.sh", ":")
}

func TestRefusalExpandsTheTabsOfACommand(t *testing.T) {
	f := newFixture(t)
	f.agent("a", 1, f.obey)
	f.Test = `printf 'FAIL\tshop'; false`
	f.expectRefusal("FAIL    shop")
	f.Setup = f.Test
	f.expectRefusal("FAIL    shop")
}
