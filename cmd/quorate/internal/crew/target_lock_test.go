//go:build e2e

package crew

import (
	"context"
	"strings"
	"testing"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/board"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/driver"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/node/api/backlog"
)

const (
	addSecret   = "echo ghp_Zq7Zq7Zq7Zq7Zq7Zq7 > shared"
	commitOnFix = "; git checkout -qb fix; git commit -qam wip; "
	mergeByHand = commitOnFix + "git checkout -q night && git merge -q fix; echo Done."
)

func TestAgentCannotMergeIntoTheTarget(t *testing.T) {
	for name, c := range map[string]struct{ edit, status, detail, log string }{
		"failing": {"echo BROKEN > shared", backlog.Failed, "BROKEN", "touch next"},
		"secret":  {addSecret, backlog.NeedsYou, "The change is held", "touch next"},
		"passing": {"echo two > shared", backlog.Merged, "", "touch next\nedit"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.agent("a", 1, func(ctx context.Context, turn driver.Turn) driver.Outcome {
				if firstLine(turn.Prompt) == "edit" {
					turn.Prompt = c.edit + mergeByHand
				}
				return f.obey(ctx, turn)
			})
			id := f.add("edit")
			f.run()
			f.expectItem(id, c.status, c.detail)
			f.add("touch next")
			f.run()
			f.expect("git log --format=%s main..night", c.log)
			f.expect("git switch -q night", "")
		})
	}
}

func TestAgentThatWantsTheTargetStopsNoOtherMerge(t *testing.T) {
	f := newFixture(t)
	tried, merged := make(chan struct{}), make(chan struct{})
	f.agent("a", 2, func(ctx context.Context, turn driver.Turn) driver.Outcome {
		wait := tried
		if firstLine(turn.Prompt) == "touch slow" {
			f.sh(turn.Dir, "git checkout -q night; true")
			close(tried)
			wait = merged
		}
		select {
		case <-wait:
		case <-ctx.Done():
		}
		return f.obey(ctx, turn)
	})
	slow, quick := f.add("touch slow"), f.add("touch quick")
	f.start(f.Config)
	f.await(quick, backlog.Merged)
	close(merged)
	f.await(slow, backlog.Merged)
}

func TestPauseNamesTheLockThatMayCauseIt(t *testing.T) {
	f := newFixture(t)
	f.sh(f.root, "git branch night")
	f.Test += " && git worktree add -q base night && git worktree remove base"
	began := make(chan struct{})
	f.agent("a", 2, func(ctx context.Context, turn driver.Turn) driver.Outcome {
		wait := began
		if firstLine(turn.Prompt) == "touch slow" {
			close(began)
			wait = nil
		}
		select {
		case <-wait:
		case <-ctx.Done():
		}
		return f.obey(ctx, turn)
	})
	f.add("touch slow")
	quick := f.add("touch quick")
	f.start(f.Config)
	f.await(quick, backlog.Waiting)
	f.expectItem(quick, backlog.Waiting, "--no-target-lock")
}

func TestReportNamesCommitsThatBypassedTheQueue(t *testing.T) {
	for name, move := range map[string]string{
		"update-ref":  "git update-ref refs/heads/night HEAD",
		"checkout -B": "git checkout -q --ignore-other-worktrees -B night",
		"branch -f":   "git branch -f night",
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.NoTargetLock = name == "branch -f" // git refuses it otherwise
			f.agent("a", 1, f.obey)
			id := f.add(addSecret + commitOnFix + move)
			f.expectOutput("Warning: night moved outside this run's merge queue")
			commit := f.sh(f.root, "git rev-parse night")[:12] + " (wip)"
			it := f.expectItem(id, backlog.NeedsYou, "already on night: "+commit)
			if strings.Contains(it.Detail, "held") || !strings.Contains(it.Detail, "a possible secret") {
				t.Errorf("the question is %q, want the flag without the word held", it.Detail)
			}
			var report strings.Builder
			board.Report(&report, []backlog.Item{it})
			if !strings.Contains(report.String(), "it gained "+commit) {
				t.Errorf("the report is:\n%s\nwant a warning that names %s", &report, commit)
			}
		})
	}
}

func TestReportNamesCommitsThatTheTargetLost(t *testing.T) {
	f := newFixture(t)
	f.agent("a", 1, f.obey)
	f.add("git update-ref refs/heads/night main; touch b", f.add("touch a"))
	f.expectOutput("Warning: night moved outside this run's merge queue", "lost ", " (touch a)")
}

func TestHeldChangeThatReachesTheTargetLaterIsNotCalledHeld(t *testing.T) {
	f := newFixture(t)
	f.agent("a", 1, f.obey)
	id := f.add(addSecret)
	f.run()
	f.sh(f.root, "git branch -f night "+repo.Branch(id))
	tasks, err := board.Tasks(t.Context(), f.Client, "", f.Backlog)
	f.must(err)
	detail := board.OpenRecord(t.Context(), f.root).Items(t.Context(), tasks)[0].Detail
	if strings.Contains(detail, "held") || !strings.Contains(detail, "already on night") {
		t.Errorf("the report says %q, want that the commit is already on night", detail)
	}
}

func TestOwnerCommitsToTheTargetBetweenTurns(t *testing.T) {
	f := newFixture(t)
	var out strings.Builder
	f.agent("a", 1, f.obey)
	f.KeepRunning = true
	f.Out = &out
	stop := f.start(f.Config)
	f.await(f.add("touch first"), backlog.Merged)
	f.sh(f.root, "git switch -q night && touch mine && git add . && git commit -qm mine && git switch -q main")
	f.await(f.add("cp mine second"), backlog.Merged)
	stop()
	want := "gained " + f.sh(f.root, "git rev-parse night^")[:12] + " (mine).\n"
	if !strings.Contains(out.String(), want) {
		t.Errorf("the run printed:\n%s\nwant %q", &out, want)
	}
}

func TestTwoCrewsShareATargetAndAnInterruptUnlocksIt(t *testing.T) {
	f := newFixture(t)
	started := make(chan struct{})
	f.agent("a", 1, func(ctx context.Context, _ driver.Turn) driver.Outcome {
		close(started)
		<-ctx.Done()
		return driver.Outcome{}
	})
	f.add("never finishes")
	stop := f.start(f.Config)
	<-started

	other := &fixture{T: t, Config: f.Config, root: f.root}
	other.Backlog = "other"
	other.Agents = nil
	other.agent("b", 1, other.obey)
	id := other.add("touch file")
	other.run()
	other.expectItem(id, backlog.Merged, "")
	f.expect("git switch night 2>&1 | grep -c quorate-crew-unlock", "1")
	stop()
	f.expect("git switch -q night", "")
}
