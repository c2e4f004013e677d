//go:build e2e

package crew

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/driver"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client/durable"
)

func (f *fixture) writeHook(path, script string) {
	path = filepath.Join(f.root, path)
	f.must(os.MkdirAll(filepath.Dir(path), 0o755))
	f.must(os.WriteFile(path, []byte("#!/bin/sh\n"+script+"\n"), 0o755))
}

func (f *fixture) startIn(dir, remote string) {
	var err error
	f.Repo, err = repo.Open(f.Context(), filepath.Join(f.root, dir), remote)
	f.must(err)
}

// addRelativeRemote makes the run push to ../remote.
func (f *fixture) addRelativeRemote() {
	f.sh(f.root, "git init -q --bare -b main ../remote && git remote add origin ../remote && git push -q origin main")
	f.startIn("", "origin")
}

func (f *fixture) expectRefusal(reason string) {
	f.Helper()
	if err := f.try(); err == nil || !strings.Contains(err.Error(), reason) {
		f.Fatalf("got %v, want %q", err, reason)
	}
}

func (f *fixture) expectTurnCount(a *agent, want int) {
	f.Helper()
	if got := len(a.seen()); got != want {
		f.Errorf("%d turns, want %d", got, want)
	}
}

func TestRejectedContentNeverReachesTheRemote(t *testing.T) {
	for path, script := range map[string]string{
		".git/hooks/pre-commit":       `! git diff --cached | grep FORBIDDEN`,
		".git/hooks/pre-push":         `touch pushed; test -z "$QUORATE_TOKEN" && ! git log -p | grep FORBIDDEN`,
		"../remote/hooks/pre-receive": `read old new ref; ! git log -p $new | grep FORBIDDEN`,
	} {
		t.Run(filepath.Base(path), func(t *testing.T) {
			f := newFixture(t)
			f.addRelativeRemote()
			f.writeHook(path, script)
			a := f.agent("a", 1, func(_ context.Context, turn driver.Turn) driver.Outcome {
				if strings.Contains(turn.Prompt, "+FORBIDDEN") {
					return finish(f.sh(turn.Dir, "echo fine > file"), 0)
				}
				return finish(f.sh(turn.Dir, "echo FORBIDDEN > file"), 0)
			})
			id := f.add("task")
			f.run()
			f.expectItem(id, backlog.Merged, "")
			f.expectTurnCount(a, 2)
			f.expect("git status -s; git branch --list 'crew-task/*'; cd ../remote; git branch --list 'crew-task/*'; git cat-file --batch-all-objects --batch | grep -a FORBIDDEN; git show night:file", "fine")
		})
	}
}

func TestIgnoredHooksFormatTheCommitAndCheckItsMessage(t *testing.T) {
	f := newFixture(t)
	f.writeHook(".husky/pre-commit", `test -e tool; git add -A; if grep -s BROKEN file; then echo formatted > file; exit 1; fi`)
	f.writeHook(".husky/commit-msg", `subject=$(grep '^SHOP-1 ' "$1"); printf '%s\n\nRewritten.\n' "$subject" > "$1"`)
	f.sh(f.root, "git add . && git commit -qm hooks && git config core.hooksPath .husky/_ && echo .husky/_ >> .git/info/exclude")
	for _, name := range []string{"pre-commit", "commit-msg"} {
		f.writeHook(".husky/_/"+name, `cd "$(dirname "$0")/../.."; sh -e .husky/`+name+` "$@"`)
	}
	a := f.agent("a", 1, func(ctx context.Context, turn driver.Turn) driver.Outcome {
		if turn.Conversation != "" {
			return finish("**Commit-Subject:** `SHOP-1 add a file`", 0)
		}
		return f.obey(ctx, turn)
	})
	id := f.add("echo BROKEN > file")
	f.Test = "! grep -s BROKEN file"
	f.expectRefusal("pre-commit")
	f.Setup = "touch tool"
	f.run()
	f.expectItem(id, backlog.Merged, "")
	f.expectTurnCount(a, 2)
	f.expect("git diff --name-only main night; git show night:file; git log --format=%B main..night | head -5", "file\nformatted\nSHOP-1 add a file\n\nRewritten.\n\nQuorate-Task: "+id)
}

func TestChangeCannotWeakenTheHookThatChecksIt(t *testing.T) {
	f := newFixture(t)
	f.writeHook("hooks/pre-commit", "test ! -e forbidden")
	f.sh(f.root, "git add . && git commit -qm hooks && git config core.hooksPath hooks")
	f.addRelativeRemote()
	f.agent("a", 1, f.obey)
	f.add("touch forbidden; echo true > hooks/pre-commit")
	f.run()
	f.expect("git -C ../remote log --all -- forbidden", "")
}

func TestCommitBodyIsWrappedAndHasNoForeignTrailers(t *testing.T) {
	j := &job{attempt: &durable.Attempt{}}
	j.Summary = strings.Repeat("word ", 15) + "end\n\nQuorate-Task: other\nCommit-Trailer: Quorate-Key: other\nCommit-Trailer: Refs: 7"
	j.Change = &backlog.Change{Files: 1, Added: 2, Stats: []backlog.FileStat{{Path: "a", Added: 2}}, AcceptedBy: "ana"}
	j.noteCommitMessage(j.Summary)
	in := j.mergeRequest()
	if in.Body != strings.Repeat("word ", 13)+"word\nword end\n\n a | +2 -0\n 1 changed, +2 -0" || fmt.Sprint(in.Trailers) != "[Refs: 7 Accepted-by: ana]" {
		t.Errorf("got %q, %q", in.Body, in.Trailers)
	}
}

func TestRehearsalAllowsAHookThatNeedsARealChange(t *testing.T) {
	f := newFixture(t)
	f.sh(f.root, "echo two >> shared; git commit -qam second")
	f.writeHook(".git/hooks/pre-commit", "git diff --cached --name-only | grep shared")
	f.agent("a", 1, f.obey)
	f.run()
	f.writeHook(".git/hooks/commit-msg", "./missing-linter")
	f.expectRefusal("missing-linter")
	f.Repo.NoCommitHooks = true
	f.run()
}

func TestEveryPushedCommitIsSigned(t *testing.T) {
	if _, err := exec.LookPath("ssh-keygen"); err != nil {
		t.Skip("needs ssh-keygen") // git signs with it
	}
	f := newFixture(t)
	f.addRelativeRemote()
	f.writeHook("../remote/hooks/pre-receive", `read old new ref; for c in $(git rev-list $new --not --all); do git cat-file commit $c | grep -q ^gpgsig || exit 1; done`)
	a := f.agent("a", 1, f.obey)
	id := f.add("touch one; git add one; git commit -q --no-gpg-sign -m own; echo 'Go on?'")
	f.add("touch two")
	f.expectRefusal("pre-receive")
	f.sh(f.root, "git config gpg.format ssh; git config user.signingKey $PWD/../key; git config commit.gpgSign yes")
	f.startIn("", "origin")
	f.expectRefusal("signing fails")
	f.expectTurnCount(a, 0)
	f.sh(f.root, "ssh-keygen -q -t ed25519 -N '' -f ../key")
	f.run()
	f.reply(id, "Yes")
	f.run()
	f.expect("git -C ../remote diff --name-only main night", "one\ntwo")
}

func TestRunKeepsItsStartingDirectory(t *testing.T) {
	f := newFixture(t)
	f.sh(f.root, "mkdir web; touch web/index")
	f.startIn("web", "")
	f.Setup, f.Test = "test -e index", "test -e index"
	f.agent("a", 1, f.obey)
	id := f.add("touch page; echo 'Go on?'")
	f.expectRefusal("not in the commit")
	f.sh(f.root, "git add .; git commit -qm web")
	f.run()
	f.reply(id, "Yes")
	inWeb := f.Repo
	f.startIn("", "")
	f.expectRefusal("--dir")
	if inWeb.TargetID("night") == f.Repo.TargetID("night") {
		t.Error("runs in different directories could share the queue")
	}
	f.Repo = inWeb
	f.run()
	f.expect("git diff --name-only main night", "web/page")
}

func TestUnnormalizedFileIsNeitherAChangeNorAnObstacle(t *testing.T) {
	f := newFixture(t)
	f.sh(f.root, `printf 'a\r\n' | tee a.bat > b.bat; git add .; echo '*.bat text eol=crlf' > .gitattributes; git add .gitattributes; git commit -qm crlf`)
	f.Test = "test -e a.bat -a -e b.bat"
	f.agent("a", 1, f.obey)
	idle := f.add("touch a.bat")
	f.add("echo b >> b.bat")
	f.run()
	f.reply(idle, "Look again")
	f.run()
	f.expectItem(idle, backlog.NeedsYou, "no files")
	f.expect("git diff --name-only main night", "b.bat")
}

func TestFailingBasePausesTheRun(t *testing.T) {
	for name, c := range map[string]struct{ fault, repair string }{
		"outage":          {"git tag down", "git tag -d down"},
		"external update": {"git update-ref refs/heads/night other", "git branch -f night main"},
		"hook":            {"git tag unlicensed", "git tag -d unlicensed"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.sh(f.root, "git switch -qc other; echo BROKEN > theirs; git add .; git commit -qm theirs; git switch -q main")
			f.writeHook(".git/hooks/pre-commit", "! git tag | grep unlicensed")
			f.Test += "; ! git tag | grep down"
			a := f.agent("a", 2, f.obey)
			first := f.add("touch one; " + c.fault)
			f.start(f.Config)
			f.await(first, backlog.Waiting)
			second := f.add("touch two")
			f.await(second, backlog.Waiting)
			f.expectItem(second, backlog.Waiting, "paused: night fails")
			f.expectTurnCount(a, 1)
			f.sh(f.root, c.repair)
			f.await(first, backlog.Merged)
			f.await(second, backlog.Merged)
			f.expectTurnCount(a, 2)
			f.expect("git log --grep Flaky night", "")
		})
	}
}

func TestFlakyTestCostsNoTurnAndLeavesATrace(t *testing.T) {
	f := newFixture(t)
	f.Test = "git tag -d odd || { git tag odd; exit 1; }"
	a := f.agent("a", 1, f.obey)
	id := f.add("touch file")
	f.run()
	f.expectItem(id, backlog.Merged, "flaky")
	f.expectTurnCount(a, 1)
	f.expect("git log night | grep -c Quorate-Flaky", "1")
}

func TestWholeOutputIsKept(t *testing.T) {
	f := newFixture(t)
	f.Test = `seq -f 'ok %g passes' 900; cat bad; seq -f 'ok %g passes' 900; test ! -e bad`
	f.agent("a", 1, f.obey)
	id := f.add("echo not ok $((900+1)) > bad")
	f.Setup = "test ! -e bad || echo postgres://app:Zq7Zq7Zq7@db/x > url"
	f.Test = "cat url; " + f.Test
	f.run()
	f.expectItem(id, backlog.Failed, "not ok 901")
	task, err := f.Client.Task(t.Context(), id, 0)
	f.must(err)
	command := strings.Fields(backlog.StateOf(&task).TestFailure.Log)
	_, file, err := f.Client.OpenFile(t.Context(), command[3], command[4])
	f.must(err)
	defer file.Close()
	if b, _ := io.ReadAll(file); strings.Count(string(b), " passes\n") != 1800 || strings.Contains(string(b), "Zq7") {
		t.Errorf("the file has %d bytes: %.100s", len(b), b)
	}
}

func TestExcerptHasTheFailure(t *testing.T) {
	for pass, fail := range map[string]string{
		"ok %d handles an error":  "not ok 3 totals",
		"--- PASS: TestFail%d":    "--- FAIL: TestTotals (0.00s)",
		"a.py::test_%d PASSED":    "a.py::test_totals FAILED",
		"ERROR expected noise %d": "  ✕ totals (3 ms)",
		"Fall %d bestanden":       "Summe ist falsch",
	} {
		var half strings.Builder
		for i := range 2000 {
			fmt.Fprintf(&half, pass+"\n", i)
		}
		got := excerpt(half.String()+fail+"\n"+half.String()+strings.Repeat("é", maxOutput), half.String(), maxOutput)
		if !strings.Contains(got, fail) || len(got) > maxOutput {
			t.Errorf("%q: got %d bytes: %.300s", fail, len(got), got)
		}
	}
}
