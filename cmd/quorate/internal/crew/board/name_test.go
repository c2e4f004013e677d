package board

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// gitIn returns a temporary directory, and a function that runs git in it without the machine's configuration.
func gitIn(t *testing.T) (dir string, git func(args ...string)) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("needs git") // it is not a dependency of the build
	}
	dir = t.TempDir()
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Setenv("GIT_CONFIG_NOSYSTEM", "1")
	t.Setenv("GIT_CEILING_DIRECTORIES", filepath.Dir(dir))
	return dir, func(args ...string) {
		t.Helper()
		cmd := exec.Command("git", append([]string{"-C", dir, "-c", "user.name=test", "-c", "user.email=test@example.com"}, args...)...)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("git %q: %v: %s", args, err, out)
		}
	}
}

func TestClonesAgreeOnTheName(t *testing.T) {
	dir, git := gitIn(t)
	git("init", "my shop*")
	git("-C", "my shop*", "commit", "--allow-empty", "-m", "first")
	git("-C", "my shop*", "worktree", "add", "../tree")
	git("clone", "my shop*", "clone")
	git("clone", "tree", "clone-of-tree")
	git("clone", "--bare", "clone", "hub.git")
	git("clone", "hub.git", "a")
	git("clone", "file://"+filepath.ToSlash(dir)+"/hub.git/", "b")
	for name, origin := range map[string]string{"relative": "../hub", "ssh": "git@Example.com:acme/shop.git", "https": "https://u:p@example.com/acme/shop", "fork": "https://example.com/other/shop"} {
		git("init", name)
		git("-C", name, "remote", "add", "origin", origin)
	}
	git("init", "other/my shop*")
	for _, sub := range []string{"tree/src", "relative/src"} {
		if err := os.Mkdir(filepath.Join(dir, sub), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	groups := map[string]string{}
	for _, group := range [][]string{{"my-shop", "my shop*", "tree", "tree/src", "clone", "clone-of-tree"}, {"my-shop", "other/my shop*"},
		{"hub", "a", "b", "relative/src"}, {"shop", "ssh", "https"}, {"shop", "fork"}} {
		for i, sub := range group[1:] {
			name, err := Name(t.Context(), filepath.Join(dir, sub))
			if i == 0 && groups[name] == "" {
				groups[name] = sub
			}
			if err != nil || groups[name] != group[1] || !regexp.MustCompile(`^`+group[0]+`-[0-9a-f]{8}$`).MatchString(name) {
				t.Errorf("%s: %q, %v; want the name of %s in %v", sub, name, err, group[1], groups)
			}
		}
	}
	if _, err := Name(t.Context(), dir); err == nil || !strings.Contains(err.Error(), "--backlog") {
		t.Errorf("outside a repository: %v", err)
	}
}
