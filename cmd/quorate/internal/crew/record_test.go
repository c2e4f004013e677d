//go:build e2e

package crew

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/board"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
)

const squashNight = "git merge -q --squash night && git commit -qm Reworded"

// addEntries is quorate crew add.
func (f *fixture) addEntries(fleet string, entries ...board.Entry) []board.Added {
	f.Helper()
	a, err := board.Add(f.Context(), f.Client, board.File{Entries: entries}, board.AddOptions{Fleet: fleet, Backlog: f.Backlog, Dir: f.root})
	f.must(err)
	return a.Tasks
}

func TestRecordFollowsAChange(t *testing.T) {
	for name, c := range map[string]struct{ merge, want string }{
		"squash":  {squashNight + " && echo later > a && git commit -qam later", "merged main"},
		"rebase":  {"for c in night~ night; do git cherry-pick -n $c && git commit -qm Reworded; done", "merged main"},
		"discard": {"true", "dropped "},
		"revert":  {squashNight + " && git revert --no-edit HEAD", "dropped "},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.agent("a", 1, f.obey)
			entries := []board.Entry{{Text: "echo 1 > a"}, {Text: "echo 2 > a", After: []int{0}}}
			f.addEntries("", entries...)
			f.run()
			f.sh(f.root, "echo two >> shared && git commit -qam other && "+c.merge+" && git branch -D night")
			tasks, err := board.Tasks(t.Context(), f.Client, "", f.Backlog)
			f.must(err)
			for _, it := range board.OpenRecord(t.Context(), f.root).Items(t.Context(), tasks) {
				if got := it.Status + " " + it.Branch; got != c.want {
					t.Errorf("%s is %s, want %s", it.Title, got, c.want)
				}
			}
			// Another fleet has none of the tasks, like a cluster that has deleted them.
			f.Fleet = "empty"
			added := f.addEntries(f.Fleet, append(entries, board.Entry{Text: "touch b", After: []int{0}})...)
			if status := strings.Fields(c.want)[0]; added[0].Status != status || added[1].Status != status {
				t.Errorf("added again: %+v", added)
			}
			f.run()
			f.expectItem(added[2].TaskID, map[string]string{"merged main": backlog.Merged, "dropped ": backlog.NeedsYou}[c.want], "")
		})
	}
}

func TestRecordCompletesARestoredTask(t *testing.T) {
	f := newFixture(t)
	a := f.agent("a", 1, f.obey)
	id := f.add("echo two >> shared")
	f.sh(f.root, "git switch -qc night && echo two >> shared && git commit -qam Two -m 'Quorate-Task: "+id+"' && git switch -q main")
	f.must(f.Repo.Remember(t.Context(), map[string]string{id: f.sh(f.root, "git rev-parse night")}))
	f.sh(f.root, squashNight+" && git branch -D night")
	f.run()
	if it := f.expectItem(id, backlog.Merged, ""); len(a.seen()) != 0 || it.Cost.String() != "unknown" {
		t.Errorf("%d turns, cost %s", len(a.seen()), it.Cost)
	}
	f.expect("git rev-list --count main..night", "0")
}

func TestRecordHoldsATaskUntilTheTargetHasItsDependency(t *testing.T) {
	f := newFixture(t)
	a := f.agent("a", 1, f.obey)
	schema := f.add("echo 1 > schema")
	f.run()
	f.Into = "tuesday"
	id := f.add("cp schema api", schema)
	f.run()
	f.run()
	if f.expectItem(id, backlog.NeedsYou, "merge night into tuesday"); len(a.seen()) != 1 {
		t.Errorf("%d turns", len(a.seen()))
	}
	f.sh(f.root, squashNight+" && git branch -D night")
	f.run()
	f.expectItem(id, backlog.Merged, "")

	f.Into = "wednesday"
	id = f.add("touch docs", id)
	f.run()
	f.expectItem(id, backlog.NeedsYou, "proceed anyway")
	_, err := f.Client.Signal(t.Context(), id, api.SignalRequest{Name: proceedSignal, Value: []byte(`"anyway"`)})
	f.must(err)
	f.run()
	f.expectItem(id, backlog.Merged, "")
}

func TestRecordAdvancesOnlyACrewsMergedTarget(t *testing.T) {
	f := newFixture(t)
	f.agent("a", 1, f.obey)
	f.add("touch one")
	f.run()
	f.sh(f.root, "git branch release && touch api && git add . && git commit -qm api")
	for _, f.Into = range []string{"release", "night"} {
		f.run()
		f.expect("git rev-list --count "+f.Into+"..main", "1")
	}
	f.sh(f.root, squashNight)
	f.add("cp api two")
	f.run()
	f.expect("git log --format=%s main...night", "cp api two")
}

func TestRecordRetriesDependants(t *testing.T) {
	f := newFixture(t)
	f.agent("a", 1, f.obey)
	first := f.add("touch a")
	last := f.add("cp b c", f.add("cp a b", first))
	_, err := f.Client.Cancel(t.Context(), first, "")
	f.must(err)
	f.run()
	_, err = f.Client.Retry(t.Context(), first)
	f.must(err)
	f.run()
	f.expectItem(last, backlog.Merged, "")
}

func TestRecordKeepsItsNameWhenTheOriginChanges(t *testing.T) {
	f := newFixture(t)
	var err error
	f.Backlog, err = board.Name(t.Context(), f.root)
	f.must(err)
	f.add("touch a") // pins no name, like an earlier release
	for _, change := range []string{"add origin git@git.example:a/b", "set-url origin git@git.example:c/d", "rename origin old"} {
		f.sh(f.root, "git remote "+change)
		board.Adopt(t.Context(), f.Client, "", f.root)
		if name, err := board.Name(t.Context(), f.root); name != f.Backlog {
			t.Errorf("after %s: %s, %v", change, name, err)
		}
	}
}

func TestPollerReadsTheRecordOnlyAfterAChange(t *testing.T) {
	f := newFixture(t)
	p := board.Poller{Client: f.Client, Backlog: f.Backlog}
	oldest := func() *api.Task {
		tasks, err := p.Tasks(t.Context())
		f.must(err)
		return &tasks[0]
	}
	id := f.add("true")
	oldest()
	_, err := f.Client.Cancel(t.Context(), id, "")
	f.must(err)
	if first := oldest(); first.State != "cancelled" || first != oldest() {
		t.Errorf("the task is %s, or was read again", first.State)
	}
	_, err = f.Client.Retry(t.Context(), id)
	f.must(err)
	if oldest().CompletedAt != nil {
		t.Error("the retry was missed")
	}
}
