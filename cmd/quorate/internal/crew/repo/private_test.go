package repo

import (
	"os/exec"
	"path/filepath"
	"testing"
)

func expect(t *testing.T, dir, line, want string) {
	t.Helper()
	if got := sh(t, dir, line); got != want {
		t.Errorf("%s printed %q, want %q", line, got, want)
	}
}

// startTurn claims a worktree at main for a task.
func startTurn(t *testing.T, tree *Tree, task string) {
	t.Helper()
	must(t, tree.Checkout(t.Context(), sh(t, tree.repo.Root, "git rev-parse main"), false))
	must(t, tree.Claim(t.Context(), task))
}

func endTurn(t *testing.T, tree *Tree) {
	t.Helper()
	_, _, err := tree.Save(t.Context())
	must(t, err)
}

func secondSlot(t *testing.T, r *Repo) *Tree {
	t.Helper()
	tree, err := r.Lock(t.Context(), filepath.Join(t.TempDir(), "slot"))
	must(t, err)
	t.Cleanup(tree.Unlock)
	return tree
}

func TestAgentSeesTheRepository(t *testing.T) {
	r, tree := claimed(t)
	sh(t, r.Root, `git tag -am one v1 && git update-ref refs/remotes/origin/main main && git symbolic-ref refs/remotes/origin/HEAD refs/remotes/origin/main &&
		git config include.path ../settings && git config -f settings 'a.b."c.d' ' x\"y #' && printf '[a]\nflag\n' >> settings &&
		echo hidden >> .git/info/exclude && printf '#!/bin/sh\necho hooked' > .git/hooks/pre-commit && chmod +x .git/hooks/pre-commit`)
	startTurn(t, tree, "t1")
	const line = `git describe origin/main && git symbolic-ref refs/remotes/origin/HEAD && git config --get-all 'a.b."c.d' && git config --bool a.flag &&
		git check-ignore hidden && git commit -q --allow-empty -m empty`
	expect(t, tree.Dir, line, sh(t, r.Root, line))
	inside, err := Open(t.Context(), tree.Dir, "")
	must(t, err)
	if inside.Clone != r.Clone {
		t.Errorf("the slot's clone is %s, want %s", inside.Clone, r.Clone)
	}
}

func TestLargeFilesReachTheRepository(t *testing.T) {
	if _, err := exec.LookPath("git-lfs"); err != nil {
		t.Skip("needs git-lfs") // git does not include it
	}
	r, tree := claimed(t)
	sh(t, r.Root, "git lfs install --local && git lfs track '*.bin' && git add . && git commit -qm lfs && rm -rf .git/lfs")
	startTurn(t, tree, "t1")
	sh(t, tree.Dir, "echo large > a.bin")
	endTurn(t, tree)
	expect(t, r.Root, "git merge -q crew-task/t1 && git lfs ls-files -n && cat a.bin", "a.bin\nlarge")
}

func TestOwnerMaintainsTheRepositoryDuringATurn(t *testing.T) {
	r, tree := claimed(t)
	sh(t, tree.Dir, "git switch -qc topic && echo one > a && git commit -qam one && echo two > b && git add b")
	sh(t, r.Root, "git gc -q --prune=now && git fsck && git log --all && git fetch -q . && git worktree prune")
	endTurn(t, tree)
	expect(t, r.Root, "git show crew-task/t1:a crew-task/t1:b", "one\ntwo")
}

func TestSubmoduleOfAShallowCloneOutlastsATurn(t *testing.T) {
	r, tree := claimed(t)
	sh(t, r.Root, "git clone -q . ../lib && git -c protocol.file.allow=always submodule add -q $PWD/../lib lib && git commit -qm lib && git rev-parse HEAD > .git/shallow")
	for _, task := range []string{"t1", "t2"} {
		startTurn(t, tree, task)
		expect(t, tree.Dir, "git -c protocol.file.allow=always submodule update -q --init && ls lib && git log --format=%s", "a\nlib")
		endTurn(t, tree)
		expect(t, tree.Dir, "git -C lib log --format=%s", "first")
	}
}

func TestAgentClonesItsWorktree(t *testing.T) {
	_, tree := claimed(t)
	sh(t, tree.Dir, "git switch -qc topic && echo work > a && git commit -qam work")
	for _, options := range []string{"", "--local", "--shared", "--bare"} {
		clone := t.TempDir()
		sh(t, tree.Dir, "git clone -q "+options+" . "+clone)
		expect(t, clone, "git log --format=%s; git rev-parse --is-shallow-repository", "work\nfirst\nfalse")
	}
	expect(t, tree.Dir, "git rev-parse --is-shallow-repository", "false")
}
