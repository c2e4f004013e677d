package coding

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/cmd/quorate/internal/coding/worktree"
)

func TestToolPathsFollowLinks(t *testing.T) {
	tree := worktree.Tree{Root: worktree.Resolve("", t.TempDir())}
	if err := os.Symlink("src", filepath.Join(tree.Root, "lib")); err != nil {
		t.Fatal(err)
	}
	const call = `{"id":1,"method":"tools/call","params":{"name":"reserve_files","arguments":{"paths":["lib","lib/*.js","docs/","../x"],"me":"lib"}}}`
	if got, want := string(ResolveToolPaths([]byte(call), tree.LinkTarget)), strings.Replace(call, "lib", "src", 2); got != want {
		t.Errorf("got %s", got)
	}
	for _, other := range []string{strings.Replace(call, "reserve_files", "submit_task", 1), strings.Replace(call, `"me"`, `"tree"`, 1), call[:90]} {
		if got := string(ResolveToolPaths([]byte(other), tree.LinkTarget)); got != other {
			t.Errorf("%s became %s", other, got)
		}
	}
}
