//go:build e2e

package crew

import (
	"context"
	"strings"
	"testing"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/board"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/driver"
	"github.com/quorate/quorate/node/api/backlog"
)

// expectWarning checks the report of a merged task. An empty text means that it has no warning.
func (f *fixture) expectWarning(id, want string) {
	f.Helper()
	var out strings.Builder
	board.Report(&out, []backlog.Item{f.expectItem(id, backlog.Merged, "")})
	_, got, warned := strings.Cut(out.String(), "warning")
	if warned != (want != "") || !strings.Contains(got, want) {
		f.Errorf("the report is:\n%s\nwant the warning %q", &out, want)
	}
}

func TestReviewerCannotPopTheOwnersStash(t *testing.T) {
	f := newFixture(t)
	f.sh(f.root, "echo owner > shared; git stash -q")
	f.agent("a", 1, f.obey)
	f.agent("b", 0, func(_ context.Context, turn driver.Turn) driver.Outcome {
		f.sh(turn.Dir, "git stash; git stash pop || true")
		return finish("VERDICT: approve", 0)
	})
	f.Reviewers = []string{"b"}
	f.add("touch file")
	f.run()
	f.expect("git diff --name-only main night; git show stash:shared", "file\nowner")
}

func TestWorkOutsideTheWorktreeIsReported(t *testing.T) {
	f := newFixture(t)
	f.sh(f.root, "touch draft notes")
	f.agent("a", 1, f.obey)
	clean := f.add("touch a")
	branched := f.add("git switch -qc side; touch lost; git add .; git commit -qm lost; git switch -q --detach HEAD^; touch b", clean)
	edited := f.add("touch c; cd "+f.root+"; touch cart.py; echo more >> draft; echo two > shared; git commit -qam two", branched)
	f.run()
	f.expectWarning(clean, "")
	f.expectWarning(branched, ": side\n")
	f.expectWarning(edited, ": cart.py, draft, shared\n")
}

func TestWaitingRunSeesNewCommits(t *testing.T) {
	for name, c := range map[string]struct{ before, warning, seen string }{
		"merged":         {"git merge -q night", "", "spec.md"},
		"not merged":     {"true", "1 commit(s) behind HEAD", "none"},
		"failing":        {"git merge -q night; echo BROKEN > shared", "HEAD fails", "none"},
		"another branch": {"git switch -qc experiment night", "1 commit(s) behind HEAD", "none"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.agent("a", 1, f.obey)
			f.KeepRunning = true
			f.start(f.Config)
			f.await(f.add("touch first"), backlog.Merged)
			f.sh(f.root, c.before+"; touch spec.md; git add .; git commit -qm spec")
			if got := StaleTarget(t.Context(), f.Client, "", f.Backlog, f.root); (got != "") != (name == "not merged") {
				t.Errorf("crew add warns %q, want a warning only if the target is not merged", got)
			}
			id := f.add("(ls spec.md || echo none) > seen")
			f.await(id, backlog.Merged)
			f.expect("git show night:seen", c.seen)
			f.expectWarning(id, c.warning)
		})
	}
}
