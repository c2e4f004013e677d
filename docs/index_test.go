package docs

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var indexEntry = regexp.MustCompile(`(?m)^- \[[^\]]+\]\(([^)]+)\): `)

// indexedPages returns the paths of the index and of the pages that it lists. Tests select pages from this list,
// because a glob that misses a folder would still pass.
func indexedPages(t *testing.T) []string {
	t.Helper()
	index, err := Pages.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	paths := []string{"README.md"}
	for _, entry := range indexEntry.FindAllStringSubmatch(string(index), -1) {
		paths = append(paths, entry[1])
	}
	return paths
}

func TestIndexAndBinaryHaveEveryPage(t *testing.T) {
	indexed := indexedPages(t)
	err := fs.WalkDir(os.DirFS("."), ".", func(path string, _ fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case path == "examples":
			return fs.SkipDir
		case strings.HasSuffix(path, ".md") && !slices.Contains(indexed, path):
			t.Errorf("README.md does not list %s", path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range indexed {
		if _, err := Pages.Open(path); err != nil {
			t.Errorf("README.md lists a page that Pages does not embed: %v", err)
		}
	}
}
