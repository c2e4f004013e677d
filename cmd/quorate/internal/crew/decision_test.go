//go:build e2e

package crew

import (
	"testing"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/board"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
)

// decideAsAnn accepts or closes a task as the console does.
func (f *fixture) decideAsAnn(verb, id string) {
	f.Helper()
	t, err := board.Find(f.Context(), f.Client, "", f.Backlog, id)
	f.must(err)
	s := backlog.StateOf(&t)
	d := backlog.Decision{Verb: verb, Task: id, Round: s.Round, Commit: s.Commit, By: "ann"}
	_, err = d.Check(&t, nil)
	f.must(err)
	_, err = f.Client.Signal(f.Context(), id, d.Signal())
	f.must(err)
}

func TestAcceptNeedsNoTurn(t *testing.T) {
	f := newFixture(t)
	a := f.agent("mock", 1, f.obey)
	held, failed := f.add("echo a > a; echo 'Want more?'"), f.add("echo BROKEN > b")
	f.run()
	turns := len(a.seen())
	f.decideAsAnn(backlog.Accept, held)
	f.decideAsAnn(backlog.Accept, failed)
	f.run()
	if it := f.expectItem(held, backlog.Merged, ""); it.DecidedBy != "ann" {
		t.Errorf("accepted by %q", it.DecidedBy)
	}
	f.expectItem(failed, backlog.NeedsYou, "BROKEN")

	edit := func(text string) {
		f.sh(f.root, "git checkout -q crew-task/"+failed+" && echo '"+text+"' > b && git commit -qam edit && git checkout -q main")
		f.decideAsAnn(backlog.Accept, failed)
		f.run()
		f.expectItem(failed, backlog.NeedsYou, "did not accept")
		f.decideAsAnn(backlog.Accept, failed)
		f.run()
	}
	edit("<<<<<<< HEAD")
	f.expectItem(failed, backlog.NeedsYou, "conflict markers in b")
	edit("fixed")
	f.expect("git show night:a night:b", "a\nfixed")
	if n := len(a.seen()); n != turns {
		t.Errorf("%d more turns", n-turns)
	}
}

func TestCloseStartsDependants(t *testing.T) {
	f := newFixture(t)
	a := f.agent("mock", 1, f.obey)
	held := f.add("true")
	f.run()
	queued, waiting, cancelled := f.add("echo q > q"), f.add("echo w > w", held), f.add("echo c > c")
	_, err := f.Client.Cancel(t.Context(), cancelled, "")
	f.must(err)
	closed := []string{held, queued, waiting, cancelled}
	for _, id := range closed {
		f.decideAsAnn(backlog.Close, id)
	}
	last := f.add("echo z > z", closed...)
	f.run()
	for _, id := range closed {
		f.expectItem(id, backlog.Closed, "")
	}
	f.expectItem(last, backlog.Merged, "")
	f.expect("git diff --name-only main night", "z")
	if n := len(a.seen()); n != 2 {
		t.Errorf("%d turns", n)
	}
}

func TestOnlyTheDecisionSignalClosesATask(t *testing.T) {
	f := newFixture(t)
	id := f.add("true")
	value := backlog.Decision{Verb: backlog.Close, Task: id}.Signal().Value
	_, err := f.Client.Signal(t.Context(), id, api.SignalRequest{Name: "crew-decision", Value: value, By: "ann"})
	f.must(err)
	r := &runner{Config: f.Config}
	if v, err := r.checkClosed(t.Context(), id, backlog.Result{ClosedBy: "ann"}); v.Passed || err != nil {
		t.Errorf("%+v, %v", v, err)
	}
	if _, err := f.Client.Signal(t.Context(), id, api.SignalRequest{Name: backlog.DecisionSignal + "#1", Value: value}); err == nil {
		t.Error("the reserved name is valid for other signals")
	}
}

func TestAcceptanceEndsWithTheNextTurn(t *testing.T) {
	f := newFixture(t)
	f.agent("a", 1, f.obeyReplies)
	id := f.add("echo A=example > .env.local; echo BROKEN > b")
	f.run()
	f.decideAsAnn(backlog.Accept, id)
	f.run()
	f.reply(id, "echo A=real > .env.local; rm b")
	f.run()
	f.expectItem(id, backlog.NeedsYou, "credentials")
}

func TestAcceptanceSurvivesAFormatter(t *testing.T) {
	f := newFixture(t)
	f.writeHook(".git/hooks/pre-commit", "if test -e key && ! grep -q header key; then (echo header; git show :key) > key; git add key; fi")
	f.addRelativeRemote()
	f.putGate("crew:*", api.Gate{Expression: "result.change.added == 2"})
	f.agent("a", 1, f.obey)
	id := f.add("printf 'ghp_%s\\n' Zq7Zq7Zq7Zq7Zq7Zq7 > key")
	f.run()
	f.expectItem(id, backlog.NeedsYou, "line 1")
	f.decideAsAnn(backlog.Accept, id)
	f.run()
	f.expectItem(id, backlog.Merged, "")
	f.expect("git -C ../remote log -1 night | grep -c 'Accepted-by: ann'", "1")
}

func TestCloseATaskWhoseDependencyIsMissing(t *testing.T) {
	f := newFixture(t)
	f.agent("a", 1, f.obey)
	schema := f.add("touch schema")
	f.run()
	f.Into = "tuesday"
	blocked := f.add("cp schema api", schema)
	last := f.add("touch docs", blocked)
	f.run()
	f.decideAsAnn(backlog.Close, blocked)
	f.run()
	f.expectItem(blocked, backlog.Closed, "")
	f.expectItem(last, backlog.Merged, "")
}

func TestCloseATaskThatAGateRefuses(t *testing.T) {
	f := newFixture(t)
	f.agent("a", 1, f.obey)
	f.putGate("crew:*", api.Gate{Expression: "result.change.files == 1"})
	id := f.add("touch a b; echo 'More?'")
	f.run()
	f.decideAsAnn(backlog.Close, id)
	f.run()
	f.expectItem(id, backlog.Closed, "")
}
