package snapshot

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	os.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	os.Setenv("GIT_CONFIG_NOSYSTEM", "1")
	os.Exit(m.Run())
}

// tree is a test repository. It has no git identity, except in the commands of sh.
type tree struct {
	*testing.T
	root string
}

func newTree(t *testing.T, setup string) tree {
	for _, program := range []string{"git", "sh"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err) // the tests drive real git
		}
	}
	t.Parallel()
	x := tree{t, t.TempDir()}
	x.sh("git init -q -b main; git config user.useConfigOnly true; " + setup)
	return x
}

const committed = "mkdir src; echo a > src/a; echo b > src/b; echo '*.log' > .gitignore; git add .; git commit -qm first; "

func (x tree) sh(script string) string {
	x.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir, cmd.Env = x.root, append(os.Environ(), "GIT_AUTHOR_NAME=test", "GIT_AUTHOR_EMAIL=test@example.org", "GIT_COMMITTER_NAME=test", "GIT_COMMITTER_EMAIL=test@example.org")
	out, err := cmd.CombinedOutput()
	if err != nil {
		x.Fatalf("%s: %v: %s", script, err, out)
	}
	return strings.Join(strings.Fields(string(out)), " ")
}

// then runs each script and saves after it, as the hook does.
func (x tree) then(scripts ...string) (s Snapshot) {
	x.Helper()
	for _, script := range scripts {
		x.sh(script)
		var err error
		if s, err = Save(x.Context(), x.root, "test"); err != nil {
			x.Fatal(err)
		}
	}
	return s
}

func (x tree) restore(o RestoreOptions) Restored {
	x.Helper()
	res, err := Restore(x.Context(), x.root, o)
	if err != nil {
		x.Fatal(err)
	}
	return res
}

func (x tree) want(script, want string) {
	x.Helper()
	if got := x.sh(script); got != want {
		x.Errorf("%s: %q, want %q", script, got, want)
	}
}

func TestSaveChangesOnlyTheStore(t *testing.T) {
	if testing.Short() {
		t.Skip("runs git many times")
	}
	x := newTree(t, committed+"echo staged > src/a; git add src/a; echo edited > src/a; rm src/b; echo new > new; echo x > x.log; touch .git/index.lock")
	x.sh("printf '#!/bin/sh\\nexit 1\\n' > .git/hooks/reference-transaction; chmod +x .git/hooks/*")
	const state = "cksum .git/index; git rev-parse HEAD; git stash list; git --no-optional-locks status -s; git for-each-ref"
	before := x.sh(state)
	s := x.then(":")
	x.want(state, before)
	x.want(inStore+"ls-tree -r --name-only "+s.Ref, ".quorate-snapshot/manifest.json .quorate-snapshot/staged/src/a new src/a")
	if again := x.then("touch new"); again.ID != s.ID {
		t.Errorf("an unchanged tree was saved again: %+v", again)
	}
	x.want("git init -q --bare .git/remote; git push -q --mirror .git/remote; git -C .git/remote for-each-ref --format='%(refname)'", "refs/heads/main")
	x.then("rm .git/index.lock .git/hooks/*; git reset -q --hard; git clean -qfd; git gc -q --prune=now")
	x.restore(RestoreOptions{})
	x.want("cat src/a new; git status -s", "edited new M src/a D src/b ?? new")
	x.restore(RestoreOptions{Staged: true, From: s.ID})
	x.want("cat src/a", "staged")
}

func TestRestoreWithoutArguments(t *testing.T) {
	const wipe, show = "git reset -q --hard; git clean -qfd", "grep -r . src | sort"
	for name, c := range map[string]struct {
		steps      []string
		last, want string
	}{
		"no hook after the loss":  {[]string{"echo 1 > src/a"}, wipe, "src/a:1 src/b:b"},
		"other work follows":      {[]string{"echo 1 > src/a", wipe, "echo 2 > src/b", "echo 3 > src/c"}, ":", "src/a:1 src/b:2 src/c:3"},
		"a second loss follows":   {[]string{"echo 1 > src/a", wipe, "echo 3 > src/c", "rm src/c"}, ":", "src/a:1 src/b:b src/c:3"},
		"stashed":                 {[]string{"echo 1 > src/a", "git stash -q"}, ":", "src/a:1 src/b:b"},
		"emptied":                 {[]string{"echo 1 > src/a", ": > src/a"}, ":", "src/a:1 src/b:b"},
		"overwritten":             {[]string{"echo 1 >> src/a", "echo junk > src/a"}, ":", "src/a:1 src/a:a src/b:b"},
		"directory removed":       {[]string{"echo 1 > src/a", "rm -r src"}, ":", "src/a:1 src/b:b"},
		"removed, then reset":     {[]string{"echo 1 > src/a; echo t > t", "rm -r src", wipe}, ":", "src/a:1 src/b:b"},
		"edited after the loss":   {[]string{"echo 1 > src/a", wipe, "echo 2 > src/a"}, ":", "src/a:1 src/b:b"},
		"old discard, new work":   {[]string{"echo 1 > src/a", wipe, "echo 2 > src/a; echo 3 > src/c", "rm src/c"}, ":", "src/a:2 src/b:b src/c:3"},
		"reset to another commit": {[]string{"echo 0 > src/a; git commit -qam x", "echo 1 > src/a", "git reset -q --hard HEAD~"}, ":", "src/a:1 src/b:b"},
		"nothing lost: edited":    {[]string{"echo 1 > src/a", "echo 2 >> src/a"}, ":", "src/a:1 src/a:2 src/b:b"},
		"nothing lost: committed": {[]string{"echo 1 > src/a", "echo 2 > src/a; git commit -qam x"}, ":", "src/a:2 src/b:b"},
		"nothing lost: on branch": {[]string{"git branch o; git commit -q --allow-empty -m x; echo 1 > src/a", "git commit -qam x; git checkout -q o"}, ":", "src/a:a src/b:b"},
		"nothing lost: renamed":   {[]string{"echo 3 > src/c", "mv src/c src/d"}, ":", "src/a:a src/b:b src/d:3"},
	} {
		t.Run(name, func(t *testing.T) {
			x := newTree(t, committed)
			x.then(c.steps...)
			x.sh(c.last)
			x.restore(RestoreOptions{})
			x.want(show, c.want)
			if again := x.restore(RestoreOptions{}); len(again.Files) > 0 {
				t.Errorf("a second restore changed %+v", again.Files)
			}
		})
	}
}

func TestOverwriteAfterLossIsReported(t *testing.T) {
	if testing.Short() {
		t.Skip("runs git many times")
	}
	x := newTree(t, committed)
	good := x.then("echo 1 > tmp", "rm tmp; echo 1 > src/a")
	x.then("echo junk > src/a")
	if res := x.restore(RestoreOptions{DryRun: true}); len(res.Files) != 1 || len(res.Kept) != 1 || res.Kept[0].From != good.ID {
		t.Errorf("%+v", res)
	}
	x.restore(RestoreOptions{Paths: []string{"src/a"}})
	x.want("ls; cat src/a", "src 1")
}

func TestRelativePath(t *testing.T) {
	x := newTree(t, committed+"ln -s src lib")
	root, err := filepath.EvalSymlinks(x.root)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"a": "src/a", "..": ".", "../lib/gone/x": "src/gone/x", filepath.Join(x.root, "lib"): "lib", "../../x": "", "": ""} {
		if got, err := RelativePath(root, filepath.Join(x.root, "lib"), name); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: %q, %v; want %q", name, got, err, want)
		}
	}
}

func TestRestoreLosesNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("runs git many times")
	}
	x := newTree(t, committed)
	first := x.then("echo 1 > src/a; echo 1 > src/b; echo 1 > f")
	x.sh("echo 2 > src/a; echo 2 > src/b; echo ignored > f; echo f >> .gitignore")
	res := x.restore(RestoreOptions{From: first.ID, Paths: []string{"src/a", "f"}})
	x.want("cat src/a src/b f", "1 2 1")
	x.restore(RestoreOptions{From: res.Undo})
	x.want("cat src/a src/b f", "2 2 ignored")
	x.restore(RestoreOptions{Paths: []string{"src/b"}})
	x.want("cat src/b", "1")
	for _, o := range []RestoreOptions{{From: 99}, {Paths: []string{"src/a", "missing"}}} {
		if _, err := Restore(t.Context(), x.root, o); err == nil || !strings.Contains(err.Error(), "--list") {
			t.Errorf("%+v: %v", o, err)
		}
	}
	if err := os.Truncate(filepath.Join(x.root, "src/a"), MaxFileBytes+1); err != nil {
		t.Fatal(err)
	}
	if s := x.then(":"); s.Skipped != 1 {
		t.Errorf("a file over the limit: %+v", s)
	}
	if _, err := Restore(t.Context(), x.root, RestoreOptions{From: first.ID}); err == nil || !strings.Contains(err.Error(), "cannot be saved") {
		t.Errorf("a file that cannot be saved was replaced: %v", err)
	}
}

func TestOddFilesInNewRepository(t *testing.T) {
	for _, format := range []string{"sha1", "sha256"} {
		t.Run(format, func(t *testing.T) {
			x := newTree(t, "rm -r .git; git init -q --object-format="+format+"; git config core.autocrlf true; git config core.safecrlf false")
			for _, name := range []string{"a b", "new\nline", `"q\`, "-rf", "é*", ":x", "\xff", " x "} {
				_ = os.WriteFile(filepath.Join(x.root, name), []byte(name+"\r\n\x00"), 0o644) // some file systems reject some names
			}
			const state = "cksum ./* | od -c; readlink link; ls -l run secret | cut -c1-10"
			x.then("ln -s 'a b' link; echo 1 > run; chmod +x run; echo 1 > secret; chmod 600 secret; git add run", "git init -q nested; echo 1 > nested/x", "rm -rf nested")
			before := x.sh(state)
			x.then("git clean -qfd; git rm -qf run")
			x.restore(RestoreOptions{})
			x.want(state, before)
		})
	}
}

func TestRestoreDoesNotFollowLinks(t *testing.T) {
	x, outside := newTree(t, committed), t.TempDir()
	s := x.then("mkdir d; echo 1 > d/f; echo 1 > g")
	x.sh(fmt.Sprintf("rm -r d g; ln -s '%s' d; ln -s src/a g", outside))
	if _, err := Restore(t.Context(), x.root, RestoreOptions{From: s.ID}); err == nil {
		t.Error("no error for a directory outside the tree")
	}
	x.want("ls d/; cat g src/a", "1 a")
}

func TestLinkedWorktreesHaveOwnSnapshots(t *testing.T) {
	if testing.Short() {
		t.Skip("runs git many times")
	}
	x := newTree(t, committed)
	linked := tree{t, filepath.Join(t.TempDir(), "a tree")}
	x.then("git worktree add -q --detach '" + linked.root + "'; echo main > src/a")
	linked.then("echo linked > src/a", "git checkout -q .")
	if res := x.restore(RestoreOptions{}); len(res.Files) > 0 {
		t.Errorf("restored %+v", res.Files)
	}
	linked.restore(RestoreOptions{})
	linked.want("cat src/a", "linked")
	r, err := open(t.Context(), x.root)
	if err != nil {
		t.Fatal(err)
	}
	later := time.Now().Add(time.Hour)
	present := r.abandoned(later)
	x.sh("git worktree remove --force '" + linked.root + "'")
	if len(present) > 0 || len(r.abandoned(later)) == 0 || len(r.abandoned(later.Add(-MaxAge))) > 0 {
		t.Errorf("abandoned: %v, then %v", present, r.abandoned(later))
	}
}

func TestHistoryIsBoundedAndKeepsLostFiles(t *testing.T) {
	if testing.Short() {
		t.Skip("runs git many times")
	}
	x := newTree(t, committed)
	good := x.then("echo good > src/a")
	x.then("git reset -q --hard")
	for i := range MaxRecent + 2 {
		x.then(fmt.Sprintf("echo %d >> src/b", i))
	}
	list, err := List(t.Context(), x.root)
	if err != nil || len(list) != MaxRecent+1 || list[MaxRecent].ID != good.ID {
		t.Fatalf("%d snapshots, %v", len(list), err)
	}
	x.sh(inStore + "update-ref -d " + good.Ref + "; " + inStore + "gc -q --prune=now")
	x.restore(RestoreOptions{})
	x.want("cat src/a", "good")
}

func TestConcurrentSaves(t *testing.T) {
	if testing.Short() {
		t.Skip("runs git many times")
	}
	x := newTree(t, committed)
	x.then(":")
	x.sh("cd .git/quorate-snapshots; mkdir -p refs/quorate/snapshots/main; touch refs/quorate/snapshots/main/1.lock")
	var wg sync.WaitGroup
	for i := range 6 {
		wg.Go(func() {
			name := fmt.Sprint("f", i)
			if err := os.WriteFile(filepath.Join(x.root, name), []byte(name), 0o600); err != nil {
				t.Error(err)
			}
			s, err := Save(t.Context(), x.root, "test")
			if err != nil || !slices.ContainsFunc(s.Files, func(f File) bool { return f.Path == Path(name) }) {
				t.Errorf("%s: %+v, %v", name, s, err)
			}
		})
	}
	wg.Wait()
	x.then("git clean -qf")
	x.restore(RestoreOptions{})
	x.want("cat f?", "f0f1f2f3f4f5")
}

func TestLimitsSkipGeneratedFilesFirst(t *testing.T) {
	if testing.Short() {
		t.Skip("runs git many times")
	}
	x := newTree(t, committed+"echo 1 > src/a; echo 1 > z; mkdir -p deps/x")
	for i := range MaxFiles {
		if err := os.WriteFile(filepath.Join(x.root, "deps", "x", fmt.Sprint(i)), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s := x.then(":")
	if files := s.byPath(); len(files) != MaxFiles || s.Skipped != 2 || files["src/a"].Blob == "" || files["z"].Blob == "" {
		t.Errorf("%d files, %d skipped", len(files), s.Skipped)
	}
}
