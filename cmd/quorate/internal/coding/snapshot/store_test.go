package snapshot

import (
	"path/filepath"
	"testing"
)

const inStore = "git --git-dir=.git/quorate-snapshots "

func TestEarlierReleasesSnapshotsMoveToTheStore(t *testing.T) {
	if testing.Short() {
		t.Skip("runs git many times")
	}
	x := newTree(t, committed)
	x.then("echo old > src/a", "git checkout -q .")
	x.sh("git fetch -q .git/quorate-snapshots 'refs/*:refs/*'; mv .git/quorate-snapshots .git/first")
	x.restore(RestoreOptions{})
	x.want("git gc -q --prune=now; git for-each-ref refs/quorate; cat src/a", "old")

	// The earlier release saves numbers that the store has used. Neither history displaces the other.
	x.sh("git checkout -q .; rm -rf .git/quorate-snapshots")
	x.then("echo new > src/b", "git checkout -q .", "git fetch -q .git/first 'refs/*:refs/*'")
	x.restore(RestoreOptions{})
	x.restore(RestoreOptions{From: 3})
	x.want("git for-each-ref refs/quorate; cat src/a src/b", "old new")
}

func TestOnlyReservedIgnoredFilesAreSaved(t *testing.T) {
	if testing.Short() {
		t.Skip("runs git many times")
	}
	x := newTree(t, committed+"echo deps >> .git/info/exclude; mkdir deps; echo 1 > 'deps/[a]'; echo 1 > deps/a")
	root, _ := filepath.EvalSymlinks(x.root)
	s, err := Save(t.Context(), root, "test", filepath.Join(root, "deps/[a]"), filepath.Join(root, "src/a"), filepath.Join(root, ".git/config"))
	if err != nil || len(s.Files) != 1 {
		t.Fatalf("%+v, %v", s, err)
	}
	x.then("echo 2 >> 'deps/[a]'", "git clean -qfdx")
	x.restore(RestoreOptions{})
	x.want("cat deps/*", "1 2")
}

func TestSubmoduleFiles(t *testing.T) {
	if testing.Short() {
		t.Skip("runs git many times")
	}
	x := newTree(t, committed+"git -c protocol.file.allow=always submodule -q add \"$PWD\" 'a lib'; git commit -qm lib")
	x.then("echo 1 > 'a lib/src/b'", "cd 'a lib'; echo 2 > src/b; git commit -qam x")
	if res := x.restore(RestoreOptions{}); len(res.Files) > 0 {
		t.Errorf("a committed file counts as lost: %+v", res)
	}
	x.then("cd 'a lib'; echo staged > src/a; git add .; echo 3 > src/a", "rm -r 'a lib/src'")
	x.restore(RestoreOptions{})
	x.want("cat 'a lib'/src/*", "3 2")
	x.restore(RestoreOptions{Staged: true})
	x.want("cat 'a lib/src/a'", "staged")
}
