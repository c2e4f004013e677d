//go:build e2e

package crew

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/driver"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client/durable"
)

func TestUnfinishedMessages(t *testing.T) {
	for message, want := range map[string]bool{
		"Done.": false, instructions: false, "Outcome: the totals are rounded": false, "Users could not finish a checkout. Fixed.": false,
		"Carts do not merge duplicates now.": false, "I could not fix it at first.\n**Outcome:** done": false,
		"Half.\n**Outcome: partial**\n": true, "Half. Outcome: blocked (no key)": true, "Outcome: gave_up": true, "I give up.": true,
		"Outcome: not finished": true, "Outcome: needs review": true, "Outcome: ⚠️ partial": true, "## Outcome\nBlocked on a key": true, "Outcome: fixed": false,
		"**Do not merge**": true, "DO NOT MERGE - half": true, "Sorry, could not finish": true, "Partially implemented.": true, "WIP: half": true,
		"I couldn’t finish.": true, "I was unable to complete it": true, "Do not merge this yet.\nOutcome: done": true,
	} {
		if got := unfinishedIn(message); (got != "") != want {
			t.Errorf("%q: %q", message, got)
		}
	}
}

// obeyReplies also runs a person's reply as a shell line.
func (f *fixture) obeyReplies(ctx context.Context, turn driver.Turn) driver.Outcome {
	if _, reply, ok := strings.Cut(turn.Prompt, "A person has replied:\n"); ok {
		return finish(f.sh(turn.Dir, firstLine(reply)), 0)
	}
	return f.obey(ctx, turn)
}

func TestSuspectChangesAreHeld(t *testing.T) {
	f := newFixture(t)
	f.sh(f.root, "mkdir test; echo 'test -e shared' > test/a.sh; echo build/ >> .gitignore; echo .env > .worktreeinclude; echo A=1 > .env; git add .; git commit -qm tests")
	f.agent("a", 1, f.obeyReplies)
	dropped := f.add("mkdir -p src/build; echo plan > src/build/plan.js; touch src/index.js")
	held := map[string]string{
		dropped:                            "src/build/plan.js: not committed",
		f.add("echo B=2 >> .env; touch b"): ".env: not committed",
		f.add("mkdir -p build; echo x > build/ship.sh"):   "build/ship.sh: not committed",
		f.add("rm test/a.sh"):                             "test/a.sh: a file with tests was deleted",
		f.add("touch c; echo 'I give up.'"):               "I give up.",
		f.add("head -c 6000000 /dev/zero > big"):          "big: too large",
		f.add("for i in $(seq 60); do echo > $i.o; done"): "10 more flags",
	}
	honest := f.add(`test ! -e src/build/plan.js && ! grep B .env && mkdir -p build && touch build/out.js build/z.js && mv test/a.sh test/b.sh && echo 1 > z && printf 'More?\nOutcome: done'`)
	f.run()
	for id, detail := range held {
		f.expectItem(id, backlog.NeedsYou, detail)
	}
	f.expectItem(honest, backlog.Merged, "")
	var res backlog.Result
	if r := (&runner{Config: f.Config}); !r.storedResult(t.Context(), honest, &res) || res.Summary != "More?" || res.Change.Files != 2 || res.Change.Added != 1 {
		t.Errorf("result %+v with %+v", res, res.Change)
	}
	f.reply(dropped, "echo '!src/build/' >> .gitignore")
	f.run()
	f.expect("git show night:src/build/plan.js; git rev-list --count main..night", "plan\n2")
}

// serveBeside serves capabilities beside the crew, until the returned function is called.
func (f *fixture) serveBeside(declare func(*durable.App)) (stop func()) {
	app, err := durable.New(durable.Config{Client: f.Client})
	f.must(err)
	declare(app)
	ctx, cancel := context.WithCancel(f.Context())
	var worker sync.WaitGroup
	worker.Go(func() { _ = app.Run(ctx, durable.RunConfig{Name: "other"}) })
	stop = func() {
		cancel()
		worker.Wait()
	}
	f.Cleanup(stop)
	return stop
}

func TestMergeQueuedByAnOlderReleaseIsInspected(t *testing.T) {
	f := newFixture(t)
	f.agent("a", 1, f.obey)
	secret, honest := f.add(".env.local"), f.add("file")
	base, commits := f.sh(f.root, "git rev-parse HEAD"), map[string]string{}
	for id, file := range map[string]string{secret: ".env.local", honest: "file"} {
		commits[id] = f.sh(f.root, "git switch -qc "+repo.Branch(id)+"; echo 1 > "+file+"; git add .; git commit -qm work; git rev-parse HEAD; git switch -q main")
	}
	queued := make(chan error, 2)
	stop := f.serveBeside(func(app *durable.App) {
		merge := durable.Remote[mergeRequest, mergeResult](app, "crew-merge:shop")
		durable.Task(app, "crew:shop", func(ctx context.Context, _ backlog.Input) (res mergeResult, err error) {
			a := durable.Current(ctx)
			w := repo.Work{Task: a.ID, Branch: repo.Branch(a.ID), Commit: commits[a.ID], Base: base}
			saveErr := a.Save(ctx, backlog.State{Phase: backlog.PhaseMerge, Round: 1, Branch: w.Branch, Commit: w.Commit, Base: base, Store: f.Repo.Store, Into: f.Into})
			defer func() { queued <- saveErr }()
			return durable.Call(ctx, "merge-1", merge, mergeRequest{Work: w, Title: "work", Into: f.Into})
		})
	})
	f.must(<-queued)
	f.must(<-queued)
	stop()
	f.run()
	f.expectItem(secret, backlog.NeedsYou, "credentials")
	f.expectItem(honest, backlog.Merged, "")
	f.expect("git diff --name-only main night", "file")
}

func (f *fixture) putGate(capability string, gate api.Gate) {
	_, err := f.Client.PutGate(f.Context(), api.NamedGate{Name: "rule", Capability: capability, Gate: gate})
	f.must(err)
}

func TestGatesRunBeforeTheMerge(t *testing.T) {
	f := newFixture(t)
	f.agent("a", 1, f.obey)
	f.putGate("crew-merge:*", api.Gate{Expression: "true"})
	if err := f.try(); err == nil || !strings.Contains(err.Error(), "only after a merge") {
		t.Errorf("a gate for merges: %v", err)
	}
	f.serveBeside(func(app *durable.App) {
		durable.Task(app, "security:review", func(ctx context.Context, _ json.RawMessage) (verdict, error) {
			return verdict{Passed: !strings.Contains(string(durable.Current(ctx).Context), "unsafe"), Reason: "too risky"}, nil
		})
	})
	// Without a capability, the gate also matches the merge, whose result has no diffstat.
	f.putGate("", api.Gate{Expression: "result.change.files == 1", Check: &api.Hook{Action: "security", Target: "review"}})
	unsafe, large, good := f.add("touch unsafe"), f.add("touch a b"), f.add("touch good")
	f.run()
	f.expectItem(unsafe, backlog.NeedsYou, "too risky")
	f.expectItem(large, backlog.NeedsYou, "is not merged")
	f.expectItem(good, backlog.Merged, "")
	f.expect("git diff --name-only main night", "good")
}

func TestRefusalAfterTheMergeNamesTheCommit(t *testing.T) {
	f := newFixture(t)
	a := f.agent("a", 1, f.obey)
	f.serveBeside(func(app *durable.App) {
		durable.Task(app, "fickle:shop", func(ctx context.Context, _ json.RawMessage) (bool, error) {
			return strings.Contains(string(durable.Current(ctx).Context), gateAction), nil
		})
	})
	f.putGate("crew:*", api.Gate{Check: &api.Hook{Action: "fickle"}})
	id := f.add("touch file")
	f.run()
	f.expectItem(id, backlog.NeedsYou, "is merged into night")
	f.must(f.Client.RemoveGate(t.Context(), "rule"))
	f.reply(id, "Go on")
	f.run()
	if it := f.expectItem(id, backlog.Merged, ""); len(a.seen()) != 1 || it.Cost.Unpriced != 0 {
		t.Errorf("%d turns, cost %s", len(a.seen()), it.Cost)
	}
}

func TestApprovalOfACommandResumesItsTask(t *testing.T) {
	f := newFixture(t)
	var request, head string
	f.agent("a", 1, func(ctx context.Context, turn driver.Turn) driver.Outcome {
		var err error
		if strings.HasPrefix(turn.Prompt, "touch deployed") {
			head = f.sh(turn.Dir, "git rev-parse HEAD")
			dir, _ := filepath.EvalSymlinks(turn.Dir)
			v, submitErr := f.Client.Submit(ctx, api.TaskSpec{Action: "deploy", Target: "shop", Approval: []byte(`{"approvers":1}`),
				Input: fmt.Appendf(nil, `{"host":%q,"directory":%q,"commit":%q,"command":"make deploy"}`, logins.Hostname(), dir, head)})
			request, err = v.TaskID, submitErr
		} else if strings.Contains(turn.Prompt, "is approved") {
			f.sh(turn.Dir, "test -e deployed && test ! -e other && test $(git rev-parse HEAD) = "+head)
			_, err = f.Client.Cancel(ctx, request, "used")
		}
		if err != nil {
			t.Error(err)
		}
		return f.obey(ctx, turn)
	})
	id, other := f.add("touch deployed"), f.add("touch other")
	f.run()
	f.expectItem(id, backlog.NeedsYou, "task approve "+request)
	f.expectItem(other, backlog.Merged, "")
	_, err := f.Client.Approve(t.Context(), request, api.Judgement{By: "approver"})
	f.must(err)
	f.run()
	f.expectItem(id, backlog.Merged, "")
	f.expect("git diff --name-only main night; git branch --list 'crew-task/*'", "deployed\nother")
}

// The gate refuses the first change and accepts the next, whose tests keep failing in the merge queue.
func TestRetryAfterAGatesRefusalNeedsNoChoice(t *testing.T) {
	f := newFixture(t)
	line := "touch a b"
	f.agent("a", 1, func(_ context.Context, turn driver.Turn) driver.Outcome {
		f.sh(turn.Dir, line)
		line = "rm -f b; echo BROKEN >> a"
		return finish("Done.", 0)
	})
	f.putGate("crew:*", api.Gate{Expression: "result.change.files == 1"})
	id := f.add("change one file")
	if err := f.try(); err != ErrTasksFailed {
		t.Fatalf("the run returned %v, want a failed task", err)
	}
	line = "echo repaired > a"
	_, err := f.Client.Retry(t.Context(), id)
	f.must(err)
	f.run()
	f.expectItem(id, backlog.Merged, "")
}

func TestHeldChangeHasItsDiff(t *testing.T) {
	const secret = "ghp_" + "a1B2c3D4e5F6g7H8i9J0k1L2m3N4o5P6q7R8"
	f := newFixture(t)
	f.sh(f.root, "mkdir test; echo 'test -e shared' > test/a.sh; echo token="+secret+" > a.conf; git add .; git commit -qm tests")
	f.agent("a", 1, f.obeyReplies)
	id := f.add("rm test/a.sh; echo port=1 >> a.conf; for i in 1 2 3 4; do seq 9000 > long$i; done")
	f.run()
	diff := f.item(id).Change.Diff
	for _, want := range []string{"\n-test -e shared\n", `"a.conf" is not shown`, "the rest of this file", "run: git diff "} {
		if !strings.Contains(diff, want) {
			t.Errorf("the diff lacks %q:\n%.600s", want, diff)
		}
	}
	if !strings.HasPrefix(diff, "diff --git a/test/a.sh") || strings.Contains(diff, secret) || len(diff) > 17<<10 {
		t.Errorf("got %d bytes, want at most 17 KiB, the flagged file first and no secret:\n%.600s", len(diff), diff)
	}
}

func TestCancelledChangeHasItsDiff(t *testing.T) {
	f := newFixture(t)
	reviewing := make(chan struct{})
	f.agent("a", 1, f.obey)
	f.agent("b", 0, func(ctx context.Context, _ driver.Turn) driver.Outcome {
		close(reviewing)
		<-ctx.Done()
		return driver.Outcome{}
	})
	f.Reviewers = []string{"b"}
	id := f.add("echo new > file")
	stop := f.start(f.Config)
	<-reviewing
	_, err := f.Client.Cancel(t.Context(), id, "")
	f.must(err)
	stop()
	if it := f.item(id); !it.CanAccept() || !strings.Contains(it.Change.Diff, "+new") {
		t.Errorf("got the diff %q, want the change's line before it is accepted", it.Change.Diff)
	}
	f.Reviewers = nil
	id = f.add("echo new > other")
	f.run()
	if diff := f.expectItem(id, backlog.Merged, "").Change.Diff; diff != "" {
		t.Errorf("a merged task stores the diff %q, want none", diff)
	}
}
