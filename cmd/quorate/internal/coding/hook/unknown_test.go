package hook

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"testing"

	"github.com/quorate/quorate/cmd/quorate/internal/coding/shell"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/worktree"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

func TestReservedFilesCountAsUncommittedIfGitStatusFails(t *testing.T) {
	tree := worktree.Tree{Root: filepath.Join(t.TempDir(), "missing")}
	held := []api.Reservation{{Paths: []string{"a.go"}}}
	for line, want := range map[string][]string{"git reset --hard": {filepath.Join(tree.Root, "a.go")}, "git restore b.go": nil} {
		if got := touchedFiles(t.Context(), tree, shell.Parse(line, tree.Root).Git()[0], held); !slices.Equal(got, want) {
			t.Errorf("%s touches %q, want %q", line, got, want)
		}
	}
}

func TestFileBeyondThePatternCheckLimitCountsAsReserved(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, `{"reservations":[]}`)
	}))
	defer server.Close()
	cl, err := client.New(client.Config{URLs: []string{server.URL}, OnlyURLs: true})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	tree := worktree.Tree{Root: t.TempDir()}
	var files []string
	for i := range maxPatternChecks {
		files = append(files, filepath.Join(tree.Root, "src", fmt.Sprint(i)))
	}
	files = append(files, filepath.Join(tree.Root, "src", "last.go"), filepath.Join(tree.Root, "README"))
	list, err := (&session{cl: cl}).match(t.Context(), tree, []api.Reservation{{Paths: []string{"src/*.go"}}}, files)
	if err != nil || len(list) != 1 || list[0].path != "src/last.go" {
		t.Errorf("got %+v, %v", list, err)
	}
}
