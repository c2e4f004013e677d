//go:build e2e

package crew

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/driver"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
)

func (f *fixture) reply(id, answer string) {
	f.Helper()
	t, err := f.Client.Task(f.Context(), id, 0)
	f.must(err)
	value, _ := json.Marshal(answer)
	_, err = f.Client.Signal(f.Context(), id, api.SignalRequest{Name: backlog.StateOf(&t).QuestionStep, Value: value})
	f.must(err)
}

func TestConflictReturnsToItsConversation(t *testing.T) {
	f := newFixture(t)
	f.sh(f.root, "echo mine >> shared; echo new > staged; git add staged")
	const checkout = "git --no-optional-locks status --porcelain -b; cat shared; cksum .git/index"
	before := f.sh(f.root, checkout)
	var both sync.WaitGroup
	both.Add(2)
	a := f.agent("a", 2, func(ctx context.Context, turn driver.Turn) driver.Outcome {
		switch {
		case turn.Conversation == "":
			both.Done()
			both.Wait()
		case strings.Contains(turn.Prompt, "still has conflict markers"): // the first repair leaves them
			f.sh(turn.Dir, "grep '^[a-z]' shared | sort > ../resolved; mv ../resolved shared")
		}
		return f.obey(ctx, turn)
	})
	ids := []string{f.add("echo left > shared"), f.add("echo right > shared")}
	f.run()
	var cost backlog.Cost
	for _, id := range ids {
		cost = cost.Plus(f.expectItem(id, backlog.Merged, "").Cost)
	}
	if turns := a.seen(); len(turns) != 4 || cost != (backlog.Cost{USD: 1}) || !strings.HasSuffix(turns[3].Dir, strings.Fields(turns[3].Conversation)[0]) {
		t.Errorf("cost %v after the turns %+v", cost, turns)
	}
	f.expect("git show night:shared", "left\nright")
	f.expect("git rev-list --count main..night; git branch --list 'crew-task/*'", "2")
	f.expect(checkout, before)
}

func TestFailingTestsFailTheTaskAndKeepItsWork(t *testing.T) {
	f := newFixture(t)
	repair := ""
	a := f.agent("a", 1, func(ctx context.Context, turn driver.Turn) driver.Outcome {
		f.sh(turn.Dir, repair)
		return f.obey(ctx, turn)
	})
	id := f.add("echo BROKEN > file")
	if first, second := f.try(), f.try(); first != ErrTasksFailed || second != nil {
		t.Errorf("the run with the failure returned %v, and the next %v", first, second)
	}
	it := f.expectItem(id, backlog.Failed, "file:BROKEN")
	f.expect("git show "+it.Branch+":file; git rev-list --count main..night", "BROKEN\n0")
	if !it.CanAccept() || !strings.Contains(it.Change.Diff, "+BROKEN") {
		t.Errorf("the failed change has the diff %q, want its line before it is accepted", it.Change.Diff)
	}
	if n := len(a.seen()); n != maxRepairs+1 {
		t.Errorf("%d turns", n)
	}

	repair = "echo repaired > file"
	_, err := f.Client.Retry(t.Context(), id)
	f.must(err)
	f.run()
	if cost := f.expectItem(id, backlog.Merged, "").Cost.USD; cost != 1.25 {
		t.Errorf("cost %v", cost)
	}
	if last := a.seen()[maxRepairs+1]; last.Conversation == "" || !strings.Contains(last.Prompt, "file:BROKEN") {
		t.Errorf("the retry got %+v", last)
	}
}

func TestQuestionsAndEmptyDiffsNeedAPerson(t *testing.T) {
	f := newFixture(t)
	a := f.agent("a", 1, func(ctx context.Context, turn driver.Turn) driver.Outcome {
		if strings.Contains(turn.Prompt, "Use euros") {
			f.sh(turn.Dir, "echo EUR >> price")
		}
		return f.obey(ctx, turn)
	})
	question, empty := f.add("echo 5 > price; echo 'Which currency?'"), f.add("echo Already done.")
	later := f.add("cp price copy", question)
	f.run()
	f.expectItem(question, backlog.NeedsYou, "Which currency?")
	f.expectItem(empty, backlog.NeedsYou, "Already done.")
	f.expectItem(later, backlog.Waiting, question)
	if f.run(); len(a.seen()) != 2 {
		t.Errorf("a run without work called the agent: %+v", a.seen())
	}
	f.reply(question, "Use euros")
	f.run()
	f.expectItem(later, backlog.Merged, "")
	f.expect("git show night:copy", "5\nEUR")
}

func TestUsageLimitMovesOrDefersTheTask(t *testing.T) {
	f := newFixture(t)
	limited := f.agent("limited", 1, func(_ context.Context, turn driver.Turn) driver.Outcome {
		f.sh(turn.Dir, "echo half > begun")
		return driver.Outcome{Status: driver.Limited, ResetsAt: time.Now().Add(time.Hour)}
	})
	id := f.add("cp begun finished")
	stop := f.start(f.Config)
	f.await(id, backlog.Waiting)
	stop()
	if task, _ := f.Client.Task(t.Context(), id, 0); task.Attempts != 0 || len(limited.seen()) != 1 || f.item(id).Cost.Unpriced != 0 {
		t.Errorf("%d attempts, %d turns, %+v", task.Attempts, len(limited.seen()), f.item(id))
	}
	f.agent("other", 1, f.obey)
	f.run()
	if it := f.expectItem(id, backlog.Merged, ""); it.Agent != "other" || len(limited.seen()) != 2 {
		t.Errorf("%+v after %d limited turns", it, len(limited.seen()))
	}
	f.expect("git show night:finished", "half")
}

// spend reports a growing cost until it is stopped.
func (f *fixture) spend(ctx context.Context, turn driver.Turn) driver.Outcome {
	f.sh(turn.Dir, "echo half > begun")
	usage := driver.Usage{Known: true}
	for usage.USD < turn.MaxUSD {
		usage.USD += 0.5
		turn.Observe(driver.Event{Usage: new(usage)})
	}
	<-ctx.Done()
	return driver.Outcome{Usage: usage}
}

func TestCostCapsStopATurn(t *testing.T) {
	f := newFixture(t)
	a := f.agent("a", 1, f.spend)
	f.Budget, f.TaskBudget = 3, 2
	first, second, third := f.add("first"), f.add("second"), f.add("third")
	f.run()
	for id, want := range map[string]float64{first: 2, second: 1, third: 0} {
		if got := f.item(id).Cost; got != (backlog.Cost{USD: want}) {
			t.Errorf("%+v, want $%v", f.item(id), want)
		}
	}
	f.expectItem(first, backlog.Failed, "cost cap")
	f.expect("git show "+f.expectItem(second, backlog.Queued, "").Branch+":begun", "half")
	if len(a.seen()) != 2 {
		t.Errorf("turns: %+v", a.seen())
	}
}

func TestUnknownCostIsNotFree(t *testing.T) {
	f := newFixture(t)
	a := f.agent("a", 4, func(ctx context.Context, turn driver.Turn) driver.Outcome {
		out := f.obey(ctx, turn)
		out.Usage = driver.Usage{}
		return out
	})
	f.Agents[0].Metered, f.Budget = false, 2
	var ids []string
	for i := range 5 {
		ids = append(ids, f.add(fmt.Sprintf("touch %d", i)))
	}
	if f.run(); len(a.seen()) != 2 {
		t.Errorf("%d turns", len(a.seen()))
	}
	f.expect("git rev-list --count main..night", "2")
	if ids = slices.DeleteFunc(ids, func(id string) bool { return f.item(id).Status == backlog.Queued }); len(ids) != 2 {
		t.Fatalf("not queued: %v", ids)
	}
	f.expectItem(ids[0], backlog.Merged, "")
	f.expectItem(ids[1], backlog.Merged, "")
}

func TestConflictWithoutMarkersNeedsADecision(t *testing.T) {
	f := newFixture(t)
	f.sh(f.root, `printf 'a\0' | tee binary > kept; git add .; git commit -qm binary`)
	f.agent("a", 1, func(ctx context.Context, turn driver.Turn) driver.Outcome {
		if strings.Contains(turn.Prompt, "renamed them: kept.") {
			return finish("KEPT: `kept`", 0)
		}
		return f.obey(ctx, turn)
	})
	const pause = "; echo 'Go on?'"
	binary, deleted, kept := f.add(`printf 'b\0' > binary`+pause), f.add("echo two >> shared"+pause), f.add(`printf 'b\0' > kept`+pause)
	f.run()
	f.add(`printf 'c\0' | tee binary > kept; rm shared`)
	f.run()
	for _, id := range []string{binary, deleted, kept} {
		f.reply(id, "Yes")
	}
	f.run()
	f.expectItem(binary, backlog.NeedsYou, "as it was: binary.")
	f.expectItem(deleted, backlog.NeedsYou, "as it was: shared.")
	f.expectItem(kept, backlog.Merged, "")
	f.expect("git show night:binary | tr -d '\\0'; git ls-tree night shared", "c")
}

func TestLongOutputIsTruncatedAndRedacted(t *testing.T) {
	f := newFixture(t)
	f.agent("a", 1, func(ctx context.Context, turn driver.Turn) driver.Outcome {
		for range 1 << 20 {
			turn.Observe(driver.Event{Log: "a line of a build log\n"})
		}
		turn.Observe(driver.Event{Log: "postgres://app:Zq7Zq7Zq7@db/last"})
		return finish("Go on?", 0)
	})
	id := f.add("task")
	f.run()
	log, err := f.Client.Log(t.Context(), id, "", 0)
	f.must(err)
	if b, _ := json.Marshal(log); !bytes.Contains(b, []byte("@db/last")) || bytes.Contains(b, []byte("Zq7")) {
		t.Errorf("the log ends with %s", b[max(0, len(b)-500):])
	}
}

func TestOnlyAnApprovalPassesAReview(t *testing.T) {
	f := newFixture(t)
	f.agent("author", 1, func(ctx context.Context, turn driver.Turn) driver.Outcome {
		if strings.Contains(turn.Prompt, "Be polite") {
			f.sh(turn.Dir, "echo please > rude")
		}
		return f.obey(ctx, turn)
	})
	f.agent("reviewer", 0, func(_ context.Context, turn driver.Turn) driver.Outcome {
		f.sh(turn.Dir, "touch reviewed")
		switch {
		case strings.Contains(turn.Prompt, "+please"):
			return finish("Fine.\n**VERDICT: approve**", 0)
		case strings.Contains(turn.Prompt, "+now"):
			return finish("Be polite.\nVERDICT: changes", 0)
		}
		return finish("I would not approve", 0)
	})
	f.Reviewers = []string{"author", "reviewer"}
	rude, unclear := f.add("echo now > rude"), f.add("touch unclear")
	f.run()
	f.expectItem(rude, backlog.Merged, "")
	f.expectItem(unclear, backlog.NeedsYou, "no verdict")
	f.expect("git diff --name-only main night; git show night:rude", "rude\nplease")
}

func TestRunChecksTheBaseFirst(t *testing.T) {
	f := newFixture(t)
	a := f.agent("a", 1, f.obey)
	f.add("touch file")
	f.Into = "main"
	if err := f.try(); err == nil || !strings.Contains(err.Error(), "checked out") {
		t.Errorf("a target that is checked out: %v", err)
	}
	f.Into, f.Test = "night", "echo red; exit 3"
	if err := f.try(); err == nil || !strings.Contains(err.Error(), "red\n") {
		t.Errorf("a failing base: %v", err)
	}
	if f.expect("git branch --list night", ""); len(a.seen()) != 0 {
		t.Error("the agent was started")
	}
}

func TestSetupAndIncludedFilesAreNotMerged(t *testing.T) {
	f := newFixture(t)
	f.sh(f.root, "echo KEY=1 > .env; echo .env > .worktreeinclude; echo '*.o' >> .gitignore; git commit -qam ignore")
	f.Setup, f.Test = `test -z "$QUORATE_TOKEN" && mkdir -p out && touch -t 200001010000 out/a.o && echo $PORT > port && echo changed > shared`, "test -s port && test -s .env"
	a := f.agent("a", 1, f.obey)
	f.add("test -s port && test -s .env && : > .gitignore && touch out/new && mkdir lib && cd lib && git init -q && touch nested")
	f.run()
	f.expect("git diff --name-only main night", ".gitignore\nlib/nested\nout/new")
	if slices.ContainsFunc(a.seen()[0].Env, func(v string) bool { return strings.HasPrefix(v, "QUORATE_TOKEN=") }) {
		t.Error("the agent got the runner's token")
	}
}

func TestTargetThatMovesDuringTheTestsIsTestedAgain(t *testing.T) {
	f := newFixture(t)
	f.sh(f.root, "git switch -qc other; touch theirs; git add .; git commit -qm theirs; git switch -q main")
	f.Test = "if test -e ours && ! test -e theirs; then git branch -f night other; fi"
	f.agent("a", 1, f.obey)
	f.add("touch ours")
	f.run()
	f.expect("git log --format=%s main..night", "touch ours\ntheirs")
}

func TestCommitDroppedFromTheTargetDoesNotReturn(t *testing.T) {
	f := newFixture(t)
	f.agent("a", 1, f.obey)
	id := f.add("touch kept; echo 'Go on?'", f.add("touch dropped"))
	f.run()
	f.sh(f.root, "git branch -f night main")
	f.reply(id, "Yes")
	f.run()
	f.expect("git diff --name-only main night", "kept")
}

func TestOnlyAMergeCompletesATask(t *testing.T) {
	f := newFixture(t)
	id := f.add("touch file")
	_, err := f.Client.Register(t.Context(), api.Manifest{AgentID: "other", Capabilities: []api.Capability{{Action: backlog.Action, Target: "*"}}})
	f.must(err)
	leases, err := f.Client.Lease(t.Context(), api.LeaseRequest{AgentID: "other", Max: 1, WaitSeconds: 30})
	f.must(err)
	result, _ := json.Marshal(backlog.Result{Into: "main", Commit: f.sh(f.root, "git rev-parse HEAD")})
	_, err = f.Client.Settle(t.Context(), "other", []api.Settlement{{TaskID: id, Epoch: leases.Tasks[0].Epoch, Verdict: api.VerdictComplete, Result: result}})
	f.must(err)
	f.must(f.Client.Deregister(t.Context(), "other"))
	f.agent("a", 1, f.obey)
	f.run()
	f.expect("git rev-parse night; git diff --name-only main night", f.expectItem(id, backlog.Merged, "").Commit+"\nfile")
}

func (f *fixture) requireMergeApproval() {
	_, err := f.Client.PutPack(f.Context(), `{pack: merges, version: 1, title: Merges, rules: [{id: ask, title: Ask, trigger: {verbs: ["crew-merge:*"]},
  validations: [{cel: task.approvers >= 1}], on_violation: require_approval, approvers: 1, message: ask first}]}`, "admin")
	f.must(err)
	_, err = f.Client.BindFleet(f.Context(), api.DefaultFleet, []string{"merges@1"}, "admin")
	f.must(err)
}

func TestRuleCanRequireApprovalOfAMerge(t *testing.T) {
	f := newFixture(t)
	f.requireMergeApproval()
	f.agent("a", 1, f.obey)
	id := f.add("touch file")
	f.run()
	_, merge, _ := strings.Cut(f.expectItem(id, backlog.NeedsYou, "approval").Detail, "approve ")
	f.expect("git rev-list --count main..night", "0")
	_, err := f.Client.Approve(t.Context(), strings.Trim(merge, "`"), api.Judgement{By: "approver"})
	f.must(err)
	f.run()
	f.expectItem(id, backlog.Merged, "")
}

func TestInterruptedWorkContinuesInAnotherClone(t *testing.T) {
	f := newFixture(t)
	remote, clone := t.TempDir(), t.TempDir()
	f.sh(f.root, fmt.Sprintf("git init -q --bare -b main %s && git remote add origin %[1]s && git push -q origin main && git clone -q %[1]s %s", remote, clone))
	var err error
	f.Repo, err = repo.Open(t.Context(), f.root, "origin")
	f.must(err)
	begun := make(chan struct{})
	f.agent("a", 1, func(ctx context.Context, turn driver.Turn) driver.Outcome {
		f.sh(turn.Dir, "echo half > begun")
		close(begun)
		<-ctx.Done()
		return driver.Outcome{}
	})
	id := f.add("cp begun finished")
	stop := f.start(f.Config)
	<-begun

	f.Agents = nil
	f.agent("b", 1, f.obey)
	f.Repo, err = repo.Open(t.Context(), clone, "")
	f.must(err)
	if err := f.try(); err == nil || !strings.Contains(err.Error(), "--remote") {
		t.Errorf("a second clone without the remote: %v", err)
	}
	stop()
	f.Repo, err = repo.Open(t.Context(), clone, "origin")
	f.must(err)
	f.run()
	f.expectItem(id, backlog.Merged, "")
	f.expect("cd "+remote+"; git show night:finished; git branch --format='%(refname:short)'", "half\nmain\nnight")
}

func TestRestartKeepsAnUnmergedDefaultTarget(t *testing.T) {
	f := newFixture(t)
	f.agent("a", 1, f.obey)
	f.Into = "crew/2001-02-03"
	f.add("touch first")
	id := f.add("touch second; echo 'Go on?'")
	f.run()
	f.Into = ""
	f.reply(id, "Yes")
	f.run()
	f.expect("git branch --list --format='%(refname:short)' 'crew/*'; git diff --name-only main crew/2001-02-03", "crew/2001-02-03\nfirst\nsecond")
}

func TestSecondRunSharesTheBudget(t *testing.T) {
	f := newFixture(t)
	f.Budget = 1
	f.agent("a", 1, func(context.Context, driver.Turn) driver.Outcome { return finish("Go on?", 0.75) })
	first := f.Config
	first.KeepRunning, first.Budget = true, 0
	var hold sync.Once
	held := make(chan struct{})
	first.Agents = []Agent{{Name: "a", Slots: 1, Metered: true, Driver: &agent{do: func(ctx context.Context, turn driver.Turn) driver.Outcome {
		if strings.HasPrefix(turn.Prompt, "long") {
			hold.Do(func() { close(held) })
			<-ctx.Done()
		}
		return finish("Go on?", 0.75)
	}}}}
	f.start(first)
	f.await(f.add("spent before"), backlog.NeedsYou)
	f.add("long")
	<-held
	one, other := f.add("one"), f.add("other")
	f.run()
	if cost := f.item(one).Cost.Plus(f.item(other).Cost); cost.USD != 0.75 {
		t.Errorf("the second run spent %v", cost)
	}
}

func TestRunsThatStartTogetherNeverSplitABacklog(t *testing.T) {
	f := newFixture(t)
	f.agent("a", 1, f.obey)
	errs := make(chan error)
	for _, into := range []string{"one", "two"} {
		r := &runner{Config: f.Config, budget: &budget{}}
		r.Into = into
		go func() { errs <- r.joinRunners(t.Context()) }()
	}
	if err := errors.Join(<-errs, <-errs); err == nil || !strings.Contains(err.Error(), "already merges") {
		t.Errorf("got %v", err)
	}
}

func TestDeniedCallsAreReported(t *testing.T) {
	f := newFixture(t)
	f.agent("a", 1, func(ctx context.Context, turn driver.Turn) driver.Outcome {
		out := f.obey(ctx, turn)
		out.Denied = []string{"Edit main.go"}
		return out
	})
	id := f.add("touch notes")
	f.run()
	f.expectItem(id, backlog.Merged, "Edit main.go")
}
