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

func TestSlotsShareNoStash(t *testing.T) {
	r, first := claimed(t)
	sh(t, r.Root, "echo owner > a && git stash -q && git pack-refs --all")
	second := secondSlot(t, r)
	startTurn(t, second, "t2")
	expect(t, second.Dir, "git stash list", "")
	sh(t, first.Dir, "touch one && git stash -qu")
	sh(t, second.Dir, "touch two && git stash -qu")
	for _, tree := range []*Tree{first, second} {
		sh(t, tree.Dir, "git stash pop -q && git stash clear && git gc -q --prune=now")
		endTurn(t, tree)
	}
	expect(t, r.Root, "git diff --name-only main crew-task/t1; git diff --name-only main crew-task/t2; git show stash:a", "one\ntwo\nowner")
}

func TestStashFollowsItsTask(t *testing.T) {
	for name, end := range map[string]func(*testing.T, *Tree){"saved": endTurn, "crashed": func(*testing.T, *Tree) {}} {
		t.Run(name, func(t *testing.T) {
			r, tree := claimed(t)
			sh(t, tree.Dir, "echo older > a && git stash -q && echo newer > b && git stash -qu")
			end(t, tree)
			startTurn(t, tree, "t2")
			expect(t, tree.Dir, "git stash list", "")
			expect(t, r.Root, "git gc -q --prune=now && git stash list", "")
			other := secondSlot(t, r)
			startTurn(t, other, "t1")
			expect(t, other.Dir, "git stash pop >/dev/null && cat b && git stash apply -q && cat a", "newer\nolder")
			endTurn(t, other)
			expect(t, r.Root, "git for-each-ref refs/quorate-crew/stash", "")
		})
	}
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

func TestAgentCannotMoveTheOwnersBranch(t *testing.T) {
	r, tree := claimed(t)
	sh(t, tree.Dir, "git tag v2 && git switch -q main && echo work > a && git commit -qam work && git switch -qc topic v2")
	endTurn(t, tree)
	expect(t, r.Root, "git log --format=%s main v2 topic; git show $(git for-each-ref --format='%(refname)' 'refs/heads/crew-task/t1-*'):a", "first\nwork")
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

func TestWorkInASharedWorktreeOfAnEarlierReleaseIsSaved(t *testing.T) {
	r, tree := claimed(t)
	must(t, rejoin(tree.gitDir(t.Context())))
	sh(t, r.Root, "echo owner > a && git stash -q")
	sh(t, tree.Dir, "echo work > b")
	startTurn(t, tree, "t2")
	expect(t, r.Root, "git show crew-task/t1:b stash:a; git for-each-ref refs/quorate-crew/stash", "work\nowner")
	expect(t, tree.Dir, "git stash list", "")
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

func TestAgentsConfigurationReachesTheRepository(t *testing.T) {
	r, tree := claimed(t)
	sh(t, r.Root, "git remote add old ../old && git config a.both before && git config gc.auto 7 && git config include.path ../one")
	startTurn(t, tree, "t1")
	expect(t, tree.Dir, "git config --local a.both", "before")
	sh(t, tree.Dir, "git remote rename old new && git config a.both agent && git config --add include.path ../two && git config -- a.dash -x")
	sh(t, r.Root, "git config a.both owner")
	endTurn(t, tree)
	expect(t, r.Root, "git remote; git config a.both; git config a.dash; git config --get-all include.path", "new\nowner\n-x\n../one\n../two")
	expect(t, r.Root, "git config --local --get-regexp 'gc|precious|lfs|maintenance'", "gc.auto 7")
}

func TestAgentDeletesOnlyUnusedRefs(t *testing.T) {
	r, tree := claimed(t)
	sh(t, r.Root, `git tag v1 && git branch gone && git branch moved && git branch crew-task/t2 && git config branch.main.remote origin &&
		git branch topic $(git commit-tree -m topic -p main $(git mktree </dev/null))`)
	startTurn(t, tree, "t1")
	sh(t, tree.Dir, "git tag -d v1 && git branch -D gone moved main crew-task/t2 && git branch -m topic topic/new")
	sh(t, r.Root, "git branch -f moved topic")
	endTurn(t, tree)
	expect(t, r.Root, "git for-each-ref --format='%(refname:short)'; git config branch.main.remote", "crew-task/t1\ncrew-task/t2\nmain\nmoved\ntopic/new\norigin")
	if stray := tree.StrayBranches(); len(stray) > 0 {
		t.Errorf("a rename left the stray branches %q, want none", stray)
	}
}

func TestAgentPrunesNoneOfTheOwnersObjects(t *testing.T) {
	r, tree := claimed(t)
	sh(t, r.Root, "echo packed > a && git commit -qam packed && git gc -q && echo stashed > a && git stash -q && echo staged > a && git add a")
	sh(t, tree.Dir, "git reflog expire --expire=now --all; git gc --prune=now; git repack -ad; git prune; git maintenance run; git worktree prune")
	endTurn(t, tree)
	expect(t, r.Root, "git show main:a stash:a :a", "packed\nstashed\nstaged")
}
