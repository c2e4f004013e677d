//go:build e2e

package crew

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/driver"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
)

// changelog adds tasks that append to one file, and an agent whose first two turns overlap. resolved ends
// each turn in which it has resolved a conflict; n counts those from 1.
func (f *fixture) changelog(tasks, slots int, resolved func(ctx context.Context, turn driver.Turn, n int32) driver.Outcome) *agent {
	for i := range tasks {
		f.add(fmt.Sprintf("echo line%d >> shared", i))
	}
	var started, conflicts atomic.Int32
	var both sync.WaitGroup
	both.Add(2)
	return f.agent("a", slots, func(ctx context.Context, turn driver.Turn) driver.Outcome {
		if started.Add(1) <= 2 {
			both.Done()
			both.Wait()
		}
		f.sh(turn.Dir, "rm -f bad")
		if !strings.Contains(turn.Prompt, "Resolve the conflicts") {
			return f.obey(ctx, turn)
		}
		f.sh(turn.Dir, "grep '^[a-z]' shared | sort -u > resolved; mv resolved shared")
		return resolved(ctx, turn, conflicts.Add(1))
	})
}

func (f *fixture) expectLines(a *agent, lines, maxTurns int) {
	f.Helper()
	f.expect("git show night:shared | grep -c line", fmt.Sprint(lines))
	if n := len(a.seen()); n > maxTurns {
		f.Errorf("%d turns, want at most %d", n, maxTurns)
	}
}

func TestSharedFileCostsOneConflictForEachTask(t *testing.T) {
	f := newFixture(t)
	a := f.changelog(8, 3, func(_ context.Context, turn driver.Turn, n int32) driver.Outcome {
		if n == 1 { // costs one repair, and no second conflict
			f.sh(turn.Dir, "echo BROKEN > bad")
		}
		return finish("Resolved.", 0)
	})
	f.start(f.Config) // a second runner
	f.run()
	f.expectLines(a, 8, 16)
}

func TestQueueLetsOtherFilesPassAndSurvivesARestart(t *testing.T) {
	f := newFixture(t)
	resolving := make(chan struct{})
	a := f.changelog(4, 2, func(ctx context.Context, _ driver.Turn, n int32) driver.Outcome {
		if n > 1 {
			return finish("Resolved.", 0)
		}
		close(resolving)
		<-ctx.Done()
		return driver.Outcome{}
	})
	stop := f.start(f.Config)
	<-resolving
	f.await(f.add("touch unrelated"), backlog.Merged)
	stop()
	f.Agents[0].Slots = 1
	f.run()
	f.expectLines(a, 4, 9)
}

func TestResolvedChangeKeepsItsPlaceWhileItAwaitsApproval(t *testing.T) {
	f := newFixture(t)
	f.requireMergeApproval()
	a := f.changelog(4, 4, func(context.Context, driver.Turn, int32) driver.Outcome { return finish("Resolved.", 0) })
	for round, want := range []int{4, 1, 1, 1} {
		f.run()
		page, err := f.Client.Tasks(t.Context(), api.TaskFilter{States: []string{"awaiting_approval"}})
		f.must(err)
		if len(page.Tasks) != want {
			t.Fatalf("round %d: %d merges await approval, want %d", round, len(page.Tasks), want)
		}
		for i := range page.Tasks {
			if round == 2 { // the last change must continue without this one
				_, err = f.Client.Cancel(t.Context(), page.Tasks[i].TaskID, "unwanted")
			} else {
				_, err = f.Client.Approve(t.Context(), page.Tasks[i].TaskID, api.Judgement{By: "approver"})
			}
			f.must(err)
		}
	}
	f.run()
	f.expectLines(a, 3, 7)
}

func TestHeldChangeLeavesTheQueue(t *testing.T) {
	f := newFixture(t)
	a := f.changelog(3, 3, func(_ context.Context, _ driver.Turn, n int32) driver.Outcome {
		if n == 1 {
			return finish("Outcome: partial", 0)
		}
		return finish("Resolved.", 0)
	})
	f.run()
	f.expectLines(a, 2, 5)
}

func TestFrontOfTheQueueBorrowsASlot(t *testing.T) {
	f := newFixture(t)
	a := f.changelog(4, 1, func(_ context.Context, _ driver.Turn, n int32) driver.Outcome {
		if n == 1 {
			return driver.Outcome{Status: driver.Limited, ResetsAt: time.Now().Add(time.Hour)}
		}
		return finish("Resolved.", 0)
	})
	f.Agents = append(f.Agents, Agent{Name: "b", Slots: 1, Driver: a, Metered: true})
	f.run()
	f.expectLines(a, 4, 8)
}

func TestEndlessConflictsNeedAPerson(t *testing.T) {
	f := newFixture(t)
	a := f.agent("a", 1, func(_ context.Context, turn driver.Turn) driver.Outcome {
		f.sh(turn.Dir, "echo mine > shared")
		f.sh(f.root, "git rev-parse HEAD > shared; git commit -qam theirs; git update-ref refs/heads/night HEAD")
		return finish("Done.", 0)
	})
	id := f.add("task")
	f.run()
	f.expectItem(id, backlog.NeedsYou, "nobody else is committing")
	if n := len(a.seen()); n != maxLostRaces+1 {
		t.Errorf("%d turns, want %d", n, maxLostRaces+1)
	}
}

func TestHugeChangeSharesEveryFile(t *testing.T) {
	for n, want := range map[int]bool{maxPositionFiles: false, maxPositionFiles + 1: true} {
		if got := shareFile(fileHashes(make([]string, n)), fileHashes([]string{"other"})); got != want {
			t.Errorf("%d files: shared is %t, want %t", n, got, want)
		}
	}
}
