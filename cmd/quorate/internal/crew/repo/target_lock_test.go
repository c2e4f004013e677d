package repo

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestLockedTargetRefusesOrdinaryCommands(t *testing.T) {
	r, tree := claimed(t)
	sh(t, r.Root, "git branch night && git tag night")
	sh(t, tree.Dir, "git switch -qc fix && echo work > a && git commit -qam work")
	lock := r.TargetLock(t.TempDir(), "night")
	must(t, lock.Acquire(t.Context()))
	must(t, lock.Acquire(t.Context()))
	must(t, lock.Release(t.Context()))
	must(t, r.CheckTarget(t.Context(), "night"))
	sh(t, r.Root, `for dir in $(git worktree list | awk '{print $1}'); do test -d "$dir" || exit 1; done`)
	for _, line := range []string{"git switch night", "git branch -f night", "git branch -D night", "git fetch . fix:refs/heads/night",
		"git push . fix:refs/heads/night", "git -C '" + lock.dir + "' merge fix", "git -C '" + lock.dir + "' commit -m empty"} {
		sh(t, tree.Dir, "git worktree prune; ! "+line+" && test $(git rev-parse refs/heads/night) = $(git rev-parse main)")
	}
	if unlocked, active, err := r.UnlockTargets(t.Context()); len(unlocked) > 0 || !slices.Equal(active, []string{"night"}) || err != nil {
		t.Errorf("unlocked %q, active %q, %v; want only night as active", unlocked, active, err)
	}
	must(t, lock.Release(t.Context()))
	sh(t, r.Root, "git switch night")
}

func TestAbandonedLockIsDeleted(t *testing.T) {
	root, _ := claimed(t)
	bare, linked := filepath.Join(t.TempDir(), "bare"), filepath.Join(t.TempDir(), "linked")
	sh(t, root.Root, fmt.Sprintf("git branch night && git clone -q --bare . %s && git -C %[1]s worktree add -q %s main", bare, linked))
	r, err := Open(t.Context(), linked, "")
	must(t, err)
	for name, damage := range map[string]func(dir string) error{
		"intact":       func(string) error { return nil },
		"without .git": func(dir string) error { return os.Remove(filepath.Join(dir, ".git")) },
		"deleted":      func(dir string) error { return os.RemoveAll(filepath.Dir(dir)) },
	} {
		home, err := filepath.EvalSymlinks(t.TempDir())
		must(t, err)
		lock := r.TargetLock(home, "night")
		must(t, lock.Acquire(t.Context()))
		must(t, lock.file.Close()) // as when the process ends
		must(t, damage(lock.dir))
		sh(t, linked, "git switch night 2>&1 | grep run-quorate-crew-unlock")
		if unlocked, active, err := r.UnlockTargets(t.Context()); !slices.Equal(unlocked, []string{"night"}) || len(active) > 0 || err != nil {
			t.Errorf("%s: unlocked %q, active %q, %v; want night unlocked", name, unlocked, active, err)
		}
		sh(t, linked, "git switch night && git switch main")
	}
}

func TestBypassNamesALimitedNumberOfCommits(t *testing.T) {
	r, _ := claimed(t)
	old := sh(t, r.Root, "git rev-parse HEAD")
	sh(t, r.Root, fmt.Sprintf("for i in $(seq %d); do git commit -q --allow-empty -m wip; done; git commit -q --allow-empty -m queued -m '%s'", maxNamedCommits+2, TaskTrailer("t1")))
	got, err := r.Bypass(t.Context(), old, "main")
	if strings.Count(got, "(wip)") != maxNamedCommits || !strings.HasSuffix(got, " and 2 more") || err != nil {
		t.Errorf("got %q, %v; want %d commits and 2 more", got, err, maxNamedCommits)
	}
}
