package repo

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func sh(t *testing.T, dir, line string) string {
	t.Helper()
	cmd := exec.Command("sh", "-c", line)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", line, err, out)
	}
	return strings.TrimSpace(string(out))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// claimed returns a repository and a worktree that is claimed for the task t1.
func claimed(t *testing.T) (*Repo, *Tree) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("needs git") // the package only calls git
	}
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Setenv("GIT_CONFIG_NOSYSTEM", "1")
	root := t.TempDir()
	sh(t, root, "git init -q -b main && git config user.name test && git config user.email test@localhost && touch a && git add . && git commit -qm first")
	r, err := Open(t.Context(), root, "")
	must(t, err)
	tree, err := r.Lock(t.Context(), filepath.Join(t.TempDir(), "slot"))
	must(t, err)
	t.Cleanup(tree.Unlock)
	must(t, tree.Checkout(t.Context(), sh(t, root, "git rev-parse HEAD"), false))
	must(t, tree.Claim(t.Context(), "t1"))
	return r, tree
}

func TestWorkSurvivesACrash(t *testing.T) {
	for name, c := range map[string]struct{ inTree, inRoot, check string }{
		"uncommitted":      {"echo work > 'b c'; touch $(git rev-parse --git-dir)/index.lock", "", "git show 'crew-task/t1:b c'"},
		"committed":        {"echo work > b; git add b; git commit -qm b", "", "git show crew-task/t1:b"},
		"orphan branch":    {"git checkout -q --orphan new; echo work > b", "", "git show crew-task/t1:b"},
		"task has gone on": {"echo work > b", "git branch crew-task/t1 $(git commit-tree -p main -m newer main^{tree})", "git log -1 --format=%s crew-task/t1 | grep -q newer && git show $(git for-each-ref --format='%(refname)' 'refs/heads/crew-task/t1-*'):b"},
		"checked out":      {"echo work > b", "git switch -qc crew-task/t1", "git diff --quiet HEAD && git show $(git for-each-ref --format='%(refname)' 'refs/heads/crew-task/t1-*'):b"},
		"cannot be added":  {"echo work > b; echo '* filter=x' > .gitattributes; git config filter.x.required true", "", "cat $SLOT.damaged-*/b"},
		"sparse":           {"git sparse-checkout set d; mkdir e; echo work > e/b", "", "git show crew-task/t1:e/b"},
		"new repository":   {"echo work > b; rm .git; git init -q", "", "git show crew-task/t1:b"},
		"damaged":          {"echo work > b; rm -r $(git rev-parse --git-dir)", "", "cat $SLOT.damaged-*/b"},
	} {
		t.Run(name, func(t *testing.T) {
			r, tree := claimed(t)
			t.Setenv("SLOT", tree.Dir)
			sh(t, tree.Dir, c.inTree)
			sh(t, r.Root, c.inRoot)
			tree.Unlock()
			must(t, r.Recover(t.Context(), filepath.Dir(tree.Dir)))
			must(t, tree.Checkout(t.Context(), sh(t, r.Root, "git rev-parse main"), false))
			if got := sh(t, r.Root, c.check) + sh(t, tree.Dir, "git status --porcelain"); got != "work" {
				t.Errorf("got %q", got)
			}
		})
	}
}

func TestOnlyMergedWorkIsDeleted(t *testing.T) {
	r, tree := claimed(t)
	sh(t, tree.Dir, "touch b")
	branch, commit, err := tree.Save(t.Context())
	must(t, err)
	sh(t, r.Root, "git branch -f crew-task/t1 $(git commit-tree -p crew-task/t1 -m later main^{tree})")
	must(t, r.Delete(t.Context(), Work{Task: "t1", Branch: branch, Commit: commit}))
	if got := sh(t, r.Root, "git log -1 --format=%s crew-task/t1"); got != "later" {
		t.Errorf("got %q", got)
	}
}

func TestATitleCannotMarkAnotherTaskAsMerged(t *testing.T) {
	r, tree := claimed(t)
	sh(t, tree.Dir, "touch b")
	_, commit, err := tree.Save(t.Context())
	must(t, err)
	sh(t, r.Root, "git config trailer.separators = && git config i18n.logOutputEncoding UTF-16")
	for _, title := range []string{"x\n\nQuorate-Task: t2", "Quorate-Task: t2", "--- x", "# x", ""} {
		_, _, err := tree.Squash(t.Context(), Work{Task: "t1", Commit: commit}, sh(t, r.Root, "git rev-parse main"))
		must(t, err)
		tip, err := tree.Commit(t.Context(), Message{Subject: title, Trailers: []string{TaskTrailer("t1"), "Other: x"}}, sh(t, r.Root, "git rev-parse main"))
		must(t, err)
		for task, want := range map[string]string{"t1": tip, "t2": "", "t": ""} {
			if got, err := r.Merged(t.Context(), tip, strings.Repeat("1", len(tip)), task); got != want || err != nil {
				t.Errorf("title %q, task %s: %q, %v", title, task, got, err)
			}
		}
	}
}

func TestTargetIsNotMovedDuringARebase(t *testing.T) {
	r, _ := claimed(t)
	sh(t, r.Root, "git switch -qc night; git rebase --exec false --root || true")
	if err := r.CheckTarget(t.Context(), "night"); !errors.Is(err, ErrBlocked) {
		t.Errorf("got %v", err)
	}
}

func TestRejectedPushIsPermanentOnlyAfterAWhile(t *testing.T) {
	r, tree := claimed(t)
	remote := t.TempDir()
	sh(t, r.Root, "git init -q --bare "+remote+" && git remote add origin "+remote+" && git -C "+remote+" config receive.hideRefs refs/heads/night")
	r, err := Open(t.Context(), r.Root, "origin")
	must(t, err)
	tree.repo = r
	for _, want := range []error{ErrRemote, ErrBlocked} {
		if _, err := tree.Move(t.Context(), "night", "", sh(t, r.Root, "git rev-parse main")); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
		r.rejected.Store(new(time.Now().Add(-maxRejection)))
	}
}

func TestChangesInsideASubmoduleAreReportedAndKept(t *testing.T) {
	r, tree := claimed(t)
	sh(t, tree.Dir, "git -c protocol.file.allow=always submodule add -q "+r.Root+" lib && echo work > lib/a")
	if _, commit, err := tree.Save(t.Context()); commit == "" || !errors.Is(err, ErrSubmodule) {
		t.Fatalf("got %q, %v", commit, err)
	}
	must(t, tree.Checkout(t.Context(), sh(t, r.Root, "git rev-parse main"), false))
	if got := sh(t, tree.Dir, "ls; cat $PWD.damaged-*/lib/a"); got != "a\nwork" {
		t.Errorf("got %q", got)
	}
}

func TestUnreadableSubmoduleIsNotTakenAsUnchanged(t *testing.T) {
	r, tree := claimed(t)
	sh(t, tree.Dir, "git -c protocol.file.allow=always submodule add -q "+r.Root+" lib && echo work > lib/a && : > .gitmodules")
	if _, _, err := tree.Save(t.Context()); !errors.Is(err, ErrSubmodule) {
		t.Errorf("got %v", err)
	}
}
