//go:build e2e

package crew

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/board"
	"github.com/quorate/quorate/node/api/backlog"
)

// expectOutput runs the crew, which must print each of the texts.
func (f *fixture) expectOutput(texts ...string) {
	f.Helper()
	var out strings.Builder
	f.Out = &out
	f.run()
	for _, want := range texts {
		if !strings.Contains(out.String(), want) {
			f.Errorf("the run printed:\n%s\nwant %q", &out, want)
		}
	}
}

func TestRunSaysWhatItOmits(t *testing.T) {
	f := newFixture(t)
	f.sh(f.root, "mkdir docs; touch 'docs/the spec.md' .env copied; echo copied > .worktreeinclude; echo two >> shared")
	f.agent("a", 1, f.obey)
	f.expectOutput("2 uncommitted files (docs/the spec.md, shared)", "Not checked: whether the tests notice a broken file")
}

func TestFlagOverridesARefusal(t *testing.T) {
	f := newFixture(t)
	f.agent("a", 1, f.obey)
	f.Test = "cd " + f.root + " && grep -q one shared"
	f.expectRefusal("--allow-outside-files")
	f.AllowOutsideFiles = true
	f.expectOutput("Warning: the tests use your checkout", "The base passes")
}

func TestReportNamesTheMergeCommand(t *testing.T) {
	for remote, command := range map[string]string{"": "git merge crew/night", "origin": "git pull --no-rebase origin crew/night"} {
		t.Run("remote "+remote, func(t *testing.T) {
			f := newFixture(t)
			f.Into = "crew/night"
			if remote != "" {
				f.addRelativeRemote()
			}
			f.agent("a", 1, f.obey)
			id := f.add("touch file")
			f.run()
			nextStep := func() string {
				var out strings.Builder
				board.OpenRecord(t.Context(), f.root).PrintNextStep(t.Context(), &out, []backlog.Item{f.item(id), f.item(id)})
				return out.String()
			}
			if got := nextStep(); strings.Count(got, command+"\n") != 1 {
				t.Fatalf("the next step is %q, want %q once", got, command)
			}
			f.sh(f.root, command+" && test -e file")
			if got := nextStep(); got != "" {
				t.Errorf("after the merge, the next step is %q, want none", got)
			}
		})
	}
}
