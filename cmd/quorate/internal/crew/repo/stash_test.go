package repo

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// asAgent runs a shell line with an agent's environment, and checks its output. $GIT is git's absolute path, and
// $LOGIN is a PATH as a login shell would set it.
func asAgent(t *testing.T, tree *Tree, line, want string) {
	t.Helper()
	program, err := exec.LookPath("git")
	must(t, err)
	cmd := exec.Command("sh", "-ec", line)
	cmd.Dir = tree.Dir
	cmd.Env = tree.AgentEnv(append(os.Environ(), "GIT="+program, "LOGIN="+os.Getenv("PATH"), "TMP="+t.TempDir()))
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if got := strings.TrimSpace(string(out)); got != want || err != nil {
		t.Errorf("%s printed %q, want %q: %v\n%s", line, got, want, err, &stderr)
	}
}

func TestTurnRunsInAnOrdinaryWorktree(t *testing.T) {
	r, tree := claimed(t)
	endTurn(t, tree)
	const line = `git rev-parse --path-format=absolute --git-common-dir --git-path hooks; git worktree list; git for-each-ref; ls "$(git rev-parse --git-dir)/shallow" 2>/dev/null || true`
	outside := sh(t, tree.Dir, line)
	config := sh(t, r.Root, "cat .git/config")
	must(t, tree.Claim(t.Context(), "t1"))
	if got := sh(t, tree.Dir, line); got != outside {
		t.Errorf("in a turn, git printed %q, want %q", got, outside)
	}
	endTurn(t, tree)
	expect(t, r.Root, "cat .git/config", config)
}

func TestEachSlotHasItsOwnStash(t *testing.T) {
	r, first := claimed(t)
	second := secondSlot(t, r)
	startTurn(t, second, "t2")
	sh(t, r.Root, "echo owner > a && git stash -q && git pack-refs --all")
	asAgent(t, first, "git stash list; touch one; git stash -qu; touch more; git stash -qu; ls", "a")
	asAgent(t, second, "git stash list; touch two; git stash -qu; git gc -q --prune=now; git stash pop >&2; git stash clear", "")
	asAgent(t, first, "git stash drop -q; git stash pop >&2", "")
	endTurn(t, first)
	endTurn(t, second)
	expect(t, r.Root, "git diff --name-only main crew-task/t1; git diff --name-only main crew-task/t2; git show stash:a; git for-each-ref refs/quorate-crew", "one\ntwo\nowner")
}

func TestStashIsIsolatedOrRefused(t *testing.T) {
	const conflict = "echo theirs > a; git commit -qam theirs; git tag -f theirs >&2; git reset -q --hard HEAD^; echo mine > a; "
	const refused = `for c in '' pop apply drop clear list; do ! $run stash $c 2>$TMP/out || exit; grep -q 'is refused' $TMP/out; done; cat a`
	r, tree := claimed(t)
	sh(t, r.Root, "echo owner > a && git stash -q && git config alias.save stash && git config alias.script '!git stash'")
	before := sh(t, r.Root, "git stash list --format='%H %gs'")
	for name, c := range map[string]struct{ line, want string }{
		"options":        {`echo x > a; d=$PWD; cd /; git -c a.b=stash -C "$d" --no-pager stash -q; git -C "$d" stash show --name-only`, "a"},
		"subdirectory":   {"mkdir d; touch d/stash e; cd d; git stash push -qu -- stash; cd ..; ls e; git stash pop >&2; ls d", "e\nstash"},
		"branch":         {"echo x > a; git stash -q; git stash branch topic >&2; git branch --show-current; cat a; git stash list", "topic\nx"},
		"split index":    {"git update-index --split-index; echo x > a; git stash -q; git stash pop >&2; cat a", "x"},
		"aliases":        {"PATH=$LOGIN; echo x > a; git save -q; cat a; git script pop -q; cat a", "x"},
		"hook":           {`printf '#!/bin/sh\ngit stash -qk' > $TMP/pre-commit; chmod +x $TMP/pre-commit; echo x > a; $GIT -c core.hooksPath=$TMP commit -q --allow-empty -m x; git show -s --format=%s; git stash pop >&2; cat a`, "x\nx"},
		"autostash":      {conflict + "$GIT rebase -q --autostash theirs >&2; git reset -q --hard; git stash show -p | tail -1", "+mine"},
		"merge":          {conflict + "git checkout -q a; git commit -q --allow-empty -m x; $GIT merge -q --no-edit theirs; cat a", "theirs"},
		"other clone":    {"git clone -q . $TMP/c; cd $TMP/c; git config user.name t; git config user.email t@localhost; echo x > a; git stash -q; $GIT stash pop >&2; cat a", "x"},
		"login shell":    {"echo x > a; PATH=$LOGIN; run=git; " + refused, "x"},
		"absolute path":  {"echo x > a; run=$GIT; " + refused, "x"},
		"no environment": {`echo x > a; run="env -i $GIT"; ` + refused, "x"},
		"advice":         {`echo x > a; PATH=$LOGIN; $(git stash 2>&1 | sed "s/.* run \([^']*\)'.*/\1/") -q; cat a`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			asAgent(t, tree, c.line, c.want)
			expect(t, r.Root, "git stash list --format='%H %gs'", before)
			asAgent(t, tree, "git stash clear; git checkout -qf --detach main; git clean -qfd", "")
		})
	}
}

func TestStashReturnsWithItsTask(t *testing.T) {
	for name, end := range map[string]func(*testing.T, *Tree){"saved": endTurn, "crashed": func(*testing.T, *Tree) {}} {
		t.Run(name, func(t *testing.T) {
			r, tree := claimed(t)
			asAgent(t, tree, "echo older > a; git stash -q; echo newer > b; git stash -qu", "")
			end(t, tree)
			startTurn(t, tree, "t2")
			asAgent(t, tree, "git stash list", "")
			expect(t, r.Root, "git gc -q --prune=now && git stash list", "")
			other := secondSlot(t, r)
			startTurn(t, other, "t1")
			asAgent(t, other, "git stash pop >&2; cat b; git stash apply -q; cat a", "newer\nolder")
			endTurn(t, other)
			expect(t, r.Root, "git for-each-ref refs/quorate-crew", "")
		})
	}
}

func TestWorkInAPrivateDirectoryIsSaved(t *testing.T) {
	r, tree := claimed(t)
	gitDir := tree.gitDir(t.Context())
	must(t, tree.rejoin(t.Context(), gitDir))
	sh(t, r.Root, "echo owner > a && git stash -q")
	// This is the layout that Quorate 0.4.0 leaves when it is killed in a turn.
	sh(t, gitDir, `mkdir -p quorate-private/refs && touch shallow && cd quorate-private && ln -s ../../../objects . && cp ../../../config ../../../HEAD . &&
		git -C ../../.. for-each-ref --format='%(objectname) %(refname) ' refs/heads > copied-refs && sed 's/ $//' copied-refs > packed-refs && echo quorate-private > ../commondir`)
	sh(t, tree.Dir, `git switch -q --ignore-other-worktrees main && echo moved > a && git commit -qam moved && git switch -qc side HEAD^ && echo side > a && git commit -qam side &&
		git switch -qc topic HEAD^ && echo committed > a && git commit -qam topic && echo stashed > a && git stash -q && echo unsaved > b`)
	tree.Unlock()
	must(t, r.Recover(t.Context(), filepath.Dir(tree.Dir)))
	expect(t, r.Root, "git show crew-task/t1:a crew-task/t1:b side:a main:a stash:a $(git for-each-ref --format='%(refname):a' 'refs/heads/crew-task/t1-*')", "committed\nunsaved\nside\nowner\nmoved")
	expect(t, gitDir, "cat commondir; ls | grep -e private -e shallow || true", "../..")
	startTurn(t, tree, "t1")
	asAgent(t, tree, "git stash show -p | tail -1", "+stashed")
}

func TestCrashLeavesNoConfiguration(t *testing.T) {
	for name, before := range map[string]func(*testing.T, *Tree){
		"turn":    func(*testing.T, *Tree) {},
		"damaged": func(t *testing.T, tree *Tree) { sh(t, tree.Dir, "rm -r $(git rev-parse --git-dir)") },
		"review": func(t *testing.T, tree *Tree) {
			endTurn(t, tree)
			must(t, tree.Isolate(t.Context()))
		},
		"interrupted isolation": func(t *testing.T, tree *Tree) {
			endTurn(t, tree)
			must(t, tree.Isolate(t.Context()))
			sh(t, tree.Dir, `rm -r "$(git rev-parse --git-dir)/quorate-stash"`)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r, tree := claimed(t)
			before(t, tree)
			tree.Unlock()
			must(t, r.Recover(t.Context(), filepath.Dir(tree.Dir)))
			expect(t, r.Root, "grep -i include .git/config || true", "")
		})
	}
}

func TestRevisionsNameTheSlotsOwnStash(t *testing.T) {
	r, tree := claimed(t)
	sh(t, r.Root, "echo owner > a && git stash -q")
	asAgent(t, tree, "git rev-parse -q --verify refs/stash || echo none; git show 'stash@{0}:a' 2>/dev/null || echo none", "none\nnone")
	asAgent(t, tree, "echo one > a; git stash -q; echo two > a; git stash -q; git checkout -q 'stash@{1}' -- a; cat a", "one")
	asAgent(t, tree, `git restore --source=stash a; cat a; d=$PWD; cd /; git -C "$d" show refs/stash:a`, "two\ntwo")
	asAgent(t, tree, "git checkout -qb stash; git branch --show-current; git -C '"+r.Root+"' show refs/stash:a", "stash\nowner")
}

func TestStashInRangesAndReflogsIsTheSlotsOwn(t *testing.T) {
	r, tree := claimed(t)
	sh(t, r.Root, "echo owner > a && git stash -q")
	asAgent(t, tree, "git rev-list -g --count refs/stash 2>/dev/null || echo none", "none")
	asAgent(t, tree, "echo one > a; git stash -qm first; echo two > a; git stash -qm second", "")
	for _, c := range [][2]string{
		{"git diff 'HEAD..stash@{0}' | tail -1", "+two"},
		{"git diff 'stash@{1}^..stash@{1}' | tail -1", "+one"},
		{"git diff 'stash@{1}..stash@{0}' | tail -2", "-one\n+two"},
		{"git rev-list --count 'stash@{0}' '^stash@{0}^2'", "1"},
		{"git branch keep 'stash@{1}'; git show keep:a", "one"},
		{"git grep -h two 'stash@{0}'", "two"},
		{"git reflog show --format=%gs stash | sed 's/.*: //'", "second\nfirst"},
		{"git stash drop -q; git rev-list --walk-reflogs --count refs/stash", "1"},
		{"echo 'refs/stash' > a; git grep -h refs/stash; git grep -h -e stash", "refs/stash\nrefs/stash"},
	} {
		asAgent(t, tree, c[0], c[1])
	}
	endTurn(t, tree)
	expect(t, tree.Dir, "git for-each-ref refs/worktree; git show refs/stash:a", "owner")
}

func TestPathOrBranchNamedStashIsNotTheOwnersStash(t *testing.T) {
	r, tree := claimed(t)
	sh(t, r.Root, "echo owner > a && git stash -q")
	asAgent(t, tree, "mkdir stash; echo x > stash/s; git add stash; git commit -qm dir", "")
	for _, c := range [][2]string{
		{"echo y > stash/s; git diff --name-only stash", "stash/s"},
		{"rm -r stash; git restore stash; cat stash/s", "x"},
		{"rm -r stash; git checkout -q stash; cat stash/s", "x"},
		{"git branch stash; git merge -q stash; git status --short; git log -1 --format=%s", "dir"},
		{"echo z > a; git stash -q; git checkout -q stash 2>/dev/null; git branch --show-current", "stash"},
	} {
		asAgent(t, tree, c[0], c[1])
	}
}

func TestStashWorksBelowAPathWithAColon(t *testing.T) {
	for name, end := range map[string]func(*testing.T, *Tree){
		"saved":    endTurn,
		"crashed":  func(*testing.T, *Tree) {},
		"rebooted": func(t *testing.T, tree *Tree) { sh(t, tree.Dir, `rm -r "$TMPDIR"/*`) },
	} {
		t.Run(name, func(t *testing.T) {
			source, _ := claimed(t)
			root := filepath.Join(t.TempDir(), "c:d")
			sh(t, source.Root, "git clone -q -c user.name=test -c user.email=test@localhost . "+root)
			sh(t, root, "echo owner > a && git stash -q")
			r, err := Open(t.Context(), root, "")
			must(t, err)
			tree := secondSlot(t, r)
			t.Setenv("TMPDIR", t.TempDir())
			startTurn(t, tree, "t1")
			asAgent(t, tree, "echo mine > a; git stash -q; git show stash:a; PATH=$LOGIN; git -c alias.save=stash save list | wc -l | xargs", "mine\n1")
			expect(t, root, `ls -ld "$TMPDIR"/* | cut -c1-10`, "drwx------")
			end(t, tree)
			tree.Unlock()
			must(t, r.Recover(t.Context(), filepath.Dir(tree.Dir)))
			expect(t, root, `ls "$TMPDIR"; git show stash:a`, "owner")
			startTurn(t, tree, "t1")
			asAgent(t, tree, "git stash pop >&2; cat a", "mine")
		})
	}
}

func TestUsersGitWrapperDoesNotLoop(t *testing.T) {
	_, tree := claimed(t)
	endTurn(t, tree)
	// The wrapper runs the first other git in PATH. It fails if it is called again, so that a loop ends.
	const wrapper = `#!/bin/sh
[ -z "$WRAPPED" ] || { echo "the wrapper was called again" >&2; exit 1; }
export WRAPPED=1
IFS=:
for dir in $PATH; do
	if [ -x "$dir/git" ] && ! [ "$dir/git" -ef "$0" ]; then exec "$dir/git" "$@"; fi
done
`
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "git"), []byte(wrapper), 0o755))
	t.Setenv("PATH", dir+string(os.PathListSeparator)+os.Getenv("PATH"))
	startTurn(t, tree, "t1")
	asAgent(t, tree, "echo mine > a; git status -s; git stash -q; $GIT stash pop >&2; cat a", "M a\nmine")
}
