package crew

import (
	"strings"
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
