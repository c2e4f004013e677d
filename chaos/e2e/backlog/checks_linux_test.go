//go:build e2e

package backlog

import (
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// filesAt returns the files of a commit.
func (h *host) filesAt(commit string) map[string]string {
	files := map[string]string{}
	for _, name := range strings.Fields(h.git("ls-tree", "-r", "--name-only", commit)) {
		files[name] = h.run("git", "show", commit+":"+name)
	}
	return files
}

// checkOutcomes compares the report with the tickets and the repository: each task is on the target
// exactly once, or has its reason in the report and its work on a branch.
func (h *host) checkOutcomes() {
	t, report := h.t, h.report()
	commits := map[string][]string{} // by task
	for line := range strings.Lines(h.git("log", "--format=%H %(trailers:key=Quorate-Task,valueonly,separator=%x2C)", "main.."+target)) {
		commit, task, _ := strings.Cut(strings.TrimSpace(line), " ")
		commits[task] = append(commits[task], commit)
	}
	want := maps.Clone(h.base)
	for _, k := range h.tickets {
		it := report[k.title()]
		if it.Status != k.status || !regexp.MustCompile(k.reason).MatchString(it.Detail) {
			t.Errorf("%s is %s (%s), want %s (%s)", k.key, it.Status, it.Detail, k.status, k.reason)
		}
		if k.status == "merged" {
			if !slices.Equal(commits[k.id], []string{it.Commit}) {
				t.Errorf("%s is reported as %s, but the target has %v", k.key, it.Commit, commits[k.id])
			}
			delete(commits, k.id)
			for name, text := range k.files {
				want[filepath.Join(h.pkg, name)] = text
			}
			continue
		}
		for name, text := range k.files {
			if it.Branch == "" || h.filesAt("refs/heads/" + it.Branch)[filepath.Join(h.pkg, name)] != text {
				t.Errorf("%s: the unmerged file %s is not on the branch %q", k.key, name, it.Branch)
			}
		}
	}
	if len(commits) > 0 {
		t.Errorf("the target has commits that belong to no merged task: %v", commits)
	}
	maps.DeleteFunc(want, func(_, text string) bool { return text == "" })
	if got := h.filesAt(target); !maps.Equal(got, want) {
		t.Errorf("the target has the files\n%q, want\n%q", got, want)
	}
}

// checkReflog checks every commit that the target ever pointed to: it is still in the target's history,
// the runner tested it, and it passes the tests now.
func (h *host) checkReflog() {
	t := h.t
	reflog := strings.Fields(h.git("reflog", "show", "--format=%H", "refs/heads/"+target))
	history := strings.Fields(h.git("rev-list", target))
	for _, commit := range history[:len(history)-1] { // a push need not stop at the base
		if !slices.Contains(reflog, commit) {
			t.Errorf("%s is on the target, but not in its reflog %v", commit, reflog)
		}
	}
	tested, err := os.ReadFile(h.path("tested"))
	must(t, err)
	for _, commit := range reflog {
		if !slices.Contains(history, commit) {
			t.Errorf("the target pointed to %s, which it has lost", commit)
		}
		if !strings.Contains(string(tested), commit) {
			t.Errorf("the target pointed to %s, which the runner did not test", commit)
		}
		h.run("sh", "-c", `git archive "$1" | tar -x -C "$2" && cd "$2/$4" && sh -c "$3"`, "check", commit, t.TempDir(), testScript, h.pkg)
	}
}

// checkCosts compares the report with the model's bill. If interrupted is true, a cost may instead be
// lower and marked as incomplete.
func (h *host) checkCosts(tickets []*ticket, interrupted bool) {
	h.t.Helper()
	const rounding = 1e-6
	report := h.report()
	for _, k := range tickets {
		cost, bill := report[k.title()].Cost, h.model.billOf(k)
		if cost.USD > bill+rounding || cost.Unpriced == 0 && math.Abs(cost.USD-bill) > rounding || cost.Unpriced > 0 && !interrupted {
			h.t.Errorf("%s: the report has the cost %+v, but the model billed $%.4f", k.key, cost, bill)
		}
	}
}

// checkFeedback checks that each ticket had a single conversation, and that one of them was told text
// in a later turn.
func (h *host) checkFeedback(text string, tickets ...*ticket) {
	h.t.Helper()
	told := false
	for _, k := range tickets {
		turns := h.model.turnsOf(k)
		for i, turn := range turns {
			if i > 0 && (turn.agent != turns[0].agent || !turn.history || turn.prompts[0] != turns[0].prompts[0]) {
				h.t.Errorf("%s: turn %d went to %s without the history of %s's conversation", k.key, i+1, turn.agent, turns[0].agent)
			}
			told = told || i > 0 && strings.Contains(turn.prompt(), text)
		}
	}
	if !told {
		h.t.Errorf("%s: no later prompt has %q", tickets[0].key, text)
	}
}

// sawResult reports whether a tool call for one of the tickets returned text.
func (h *host) sawResult(text string, tickets ...*ticket) bool {
	return slices.ContainsFunc(tickets, func(k *ticket) bool {
		return slices.ContainsFunc(h.model.callsOf(k), func(c call) bool { return strings.Contains(strings.Join(c.results, "\n"), text) })
	})
}

// leaveUncommittedWork gives the checkout a staged, an unstaged and an untracked change, which would
// fail the tests. The function that it returns checks that the checkout is still the same.
func (h *host) leaveUncommittedWork() (check func()) {
	h.write(filepath.Join(h.repo, "src/fruit"), "BUG staged\n")
	h.git("add", "src/fruit")
	h.write(filepath.Join(h.repo, "src/fruit"), "BUG unstaged\n")
	h.write(filepath.Join(h.repo, "src/untracked"), "BUG\n")
	before := h.checkoutState()
	return func() {
		after := h.checkoutState()
		for name := range after {
			before[name] += "" // compare new files too
		}
		for name, text := range before {
			if after[name] != text {
				h.t.Errorf("the user's checkout changed: %s was %q and is %q", name, text, after[name])
			}
		}
	}
}

func (h *host) checkoutState() map[string]string {
	state := map[string]string{"refs": h.git("for-each-ref", "refs/heads/main", "refs/stash", "refs/tags")}
	record := func(path string) error {
		b, err := os.ReadFile(path)
		state[path] = "file: " + string(b)
		return err
	}
	for _, name := range []string{"index", "HEAD", "logs/HEAD", "config"} {
		must(h.t, record(filepath.Join(h.repo, ".git", name)))
	}
	must(h.t, filepath.WalkDir(h.repo, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || d.IsDir() && d.Name() != ".git":
			return err
		case d.IsDir():
			return fs.SkipDir
		}
		return record(path)
	}))
	return state
}
