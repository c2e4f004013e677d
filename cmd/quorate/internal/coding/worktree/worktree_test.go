package worktree

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/git"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestResolveFollowsEveryKindOfLink(t *testing.T) {
	dir := Resolve("", t.TempDir())
	must(t, os.MkdirAll(dir+"/src/deep", 0o755))
	must(t, os.WriteFile(dir+"/src/a", nil, 0o644))
	for link, target := range map[string]string{"lib": "src", "file": "lib/a", "dangling": "lib/new", "chain": "dangling", "gone": dir + "/later", "deep": "src/deep", "loop": "loop"} {
		must(t, os.Symlink(target, dir+"/"+link))
	}
	for path, want := range map[string]string{
		"lib/a": "src/a", "file": "src/a", "lib/x/y": "src/x/y", "chain": "src/new", "gone/b": "later/b",
		"deep/../new": "src/new", "loop/a": "loop/a", dir + "/lib/": "src",
	} {
		if got := Resolve(dir, path); got != filepath.Join(dir, want) {
			t.Errorf("%s: %s, want %s", path, got, want)
		}
	}
	if got := ResolveParent(dir, "lib/../file"); got != dir+"/file" {
		t.Errorf("ResolveParent followed the last link: %s", got)
	}
}

func TestStatusAndCommits(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("needs git") // optional tool
	}
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Setenv("GIT_CONFIG_NOSYSTEM", "1")
	ctx, root, began := t.Context(), Resolve("", t.TempDir()), time.Now().Add(-time.Minute)
	run := func(args ...string) {
		_, err := git.Output(ctx, root, append([]string{"-c", "user.name=test", "-c", "user.email=test@example.org"}, args...)...)
		must(t, err)
	}
	run("init", "-q", "-b", "main")
	page, other, log := root+"/[id].ts", root+"/i.ts", root+"/out/a.log"
	must(t, os.Mkdir(root+"/out", 0o755))
	for _, f := range []string{page, other, log, root + "/.gitignore"} {
		must(t, os.WriteFile(f, []byte("out/\n"), 0o644))
	}
	if got, err := Status(ctx, root, page, log); err != nil || !maps.Equal(got, map[string]State{page: Untracked, log: Ignored}) {
		t.Errorf("status %v, %v", got, err)
	}
	if got := WithoutIgnored(ctx, root, []string{page, root + "/out/new"}); !slices.Equal(got, []string{page}) {
		t.Errorf("not ignored: %v", got)
	}
	if got, err := CommittedSince(ctx, root, Head(ctx, root), began, []string{page}); err != nil || len(got) > 0 {
		t.Errorf("before the first commit: %v, %v", got, err)
	}
	run("add", ".")
	run("commit", "-qm", "one")
	base := Head(ctx, root)
	run("checkout", "-qb", "topic")
	must(t, os.WriteFile(page, nil, 0o644))
	run("commit", "-qam", "two")
	run("checkout", "-q", "main")
	tree := filepath.Join(t.TempDir(), "tree")
	run("worktree", "add", "-q", tree)
	must(t, os.WriteFile(tree+"/i.ts", nil, 0o644))
	run("-C", tree, "commit", "-qam", "another agent")
	run("merge", "-q", "tree")
	if got, err := CommittedSince(ctx, root, base, began, []string{page, other}); err != nil || !maps.Equal(got, map[string]bool{page: true}) {
		t.Errorf("committed on another branch, and merged from another tree: %v, %v", got, err)
	}
}
