//go:build integration

package repo

import (
	"os"
	"path/filepath"
	"testing"
)

func TestOwnStashBehavesLikeGits(t *testing.T) {
	const side = "touch b; git add b; git commit -qm b; side=$(git rev-parse HEAD); git reset -q --hard HEAD^; "
	const merging = side + "git merge -q --no-ff --no-commit $side >&2; "
	const parents = "git commit -q --allow-empty -m x; git show -s --format=%p | wc -w | xargs"
	r, tree := claimed(t)
	sh(t, r.Root, "echo owner > a && git stash -q")
	before := sh(t, r.Root, "git stash list --format='%H %gs'")
	for name, c := range map[string]struct{ line, want string }{
		"lint-staged":    {"echo x > a; git stash store -qm backup $(git stash create); git stash list; git reset -q --hard; git stash apply -q --index 0; cat a", "stash@{0}: backup\nx"},
		"tagged entry":   {"echo x > a; git stash -q; git tag kept 'stash@{0}'; git stash drop -q; git stash apply -q kept; cat a", "x"},
		"owner's entry":  {"for e in 0 stash 'stash@{0}' refs/stash; do ! git stash apply $e || exit; done; cat a", ""},
		"branch's name":  {"git switch -qc p; echo x > a; git stash -qm m; git branch -m p/q; git stash list --format=%gs; git stash pop -q; cat a", "On p: m\nx"},
		"ends a merge":   {merging + "git stash -q; " + parents, "1"},
		"keeps a merge":  {merging + "git stash list; git stash create >&2; " + parents, "2"},
		"added worktree": {"git worktree add -q --detach $TMP/w; cd $TMP/w; echo x > a; git stash -q; cat a; git show stash:a; git stash pop -q; cat a", "x\nx"},
		"variables":      {`mirror=m slot=s scripts=c git -c 'alias.e=!echo $mirror $slot $scripts' e`, "m s c"},
	} {
		t.Run(name, func(t *testing.T) {
			asAgent(t, tree, c.line, c.want)
			expect(t, r.Root, "git stash list --format='%H %gs'", before)
			asAgent(t, tree, "git stash clear; git checkout -qf --detach main; git clean -qfd", "")
		})
	}
}

func TestStashRunsAFilterFromTheGitDirectory(t *testing.T) {
	r, tree := claimed(t)
	endTurn(t, tree)
	sh(t, r.Root, `mkdir .git/crypt && echo 'tr a-z n-za-m' > .git/crypt/rot && git config filter.crypt.required true &&
		for f in clean smudge; do git config filter.crypt.$f 'sh "$(git rev-parse --git-common-dir)/crypt/rot"'; done &&
		echo 'a filter=crypt' > .gitattributes && git add . && git commit -qm filter`)
	startTurn(t, tree, "t1")
	asAgent(t, tree, "echo x > a; git stash -q; git cat-file blob stash:a; git stash pop -q; cat a", "k\nx")
}

func TestStashLeavesTheOwnersSubmoduleAlone(t *testing.T) {
	r, tree := claimed(t)
	endTurn(t, tree)
	lib := t.TempDir()
	sh(t, r.Root, "git clone -q . '"+lib+"' && git -c protocol.file.allow=always submodule -q add '"+lib+`' lib && git commit -qm lib &&
		git config submodule.recurse true && git -C lib switch -qc mine && echo staged > lib/s && git -C lib add s`)
	const showSubmodule = "git -C lib status -sb && git -C lib config core.worktree"
	before := sh(t, r.Root, showSubmodule)
	startTurn(t, tree, "t1")
	asAgent(t, tree, `git -c protocol.file.allow=always submodule -q update --init; echo x > a; git add a
		git -c submodule.recurse=true stash -q --keep-index; git stash pop -q; git status -s`, "M  a")
	if after := sh(t, r.Root, showSubmodule); after != before {
		t.Errorf("the owner's submodule is %q, want %q", after, before)
	}
}

func TestStashIsRefusedInTheWorktreesOfOthers(t *testing.T) {
	r, tree := claimed(t)
	endTurn(t, tree)
	owners := filepath.Join(t.TempDir(), "owners")
	sh(t, r.Root, "git worktree add -q --detach "+owners)
	startTurn(t, tree, "t1")
	later := secondSlot(t, r)
	startTurn(t, later, "t2")
	for _, dir := range []string{r.Root, owners, later.Dir} {
		asAgent(t, tree, "cd '"+dir+"'; echo x > a; git stash 2>&1 | grep -c 'is refused'; cat a", "1\nx")
	}
}

func TestAgentListsTheStashOfTheOwnersCheckout(t *testing.T) {
	r, tree := claimed(t)
	sh(t, r.Root, "echo owner > a && git stash -qm mine")
	asAgent(t, tree, "git -C '"+r.Root+"' stash list --format=%gs", "On main: mine")
}

func TestAgentRunsTheUsersGitWrapper(t *testing.T) {
	_, tree := claimed(t)
	endTurn(t, tree)
	dir := t.TempDir()
	guard := `#!/bin/sh
case $1 in push | reset) echo blocked; exit 1 ;; esac
exec '` + sh(t, dir, "command -v git") + `' "$@"
`
	must(t, os.WriteFile(filepath.Join(dir, "git"), []byte(guard), 0o755))
	t.Setenv("PATH", dir+string(os.PathListSeparator)+os.Getenv("PATH"))
	must(t, tree.Claim(t.Context(), "t1"))
	asAgent(t, tree, "git push || git push . HEAD:refs/heads/fix-stash || true", "blocked\nblocked")
	// Git's own calls of reset do not pass through the wrapper.
	asAgent(t, tree, "echo x > a; git stash -q; cat a; git stash pop -q; unset GIT_EXEC_PATH; git rebase -q --autostash main >&2; cat a", "x")
}

func TestTurnStartsInsideAnotherTurnsEnvironment(t *testing.T) {
	_, outer := claimed(t)
	t.Setenv("GIT_EXEC_PATH", outer.scripts)
	_, inner := claimed(t)
	asAgent(t, inner, "echo x > a; git stash -q; git stash pop -q; cat a", "x")
}
