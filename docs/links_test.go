package docs

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
)

// contributorPages describe the source, and so may link to it.
var contributorPages = []string{"contributing.md", "design.md", "testing.md"}

var (
	// sourceLink matches a link into an internal package, to the ledger's source or to a package comment.
	sourceLink = regexp.MustCompile(`\]\([./\w-]*/(internal\b|ledger/[\w/]*\.go|doc\.go)[^)]*\)`)
	// libraryLink matches a link to the comment of a package that applications import.
	libraryLink = regexp.MustCompile(`/(node|node/client|node/client/durable|sched)/doc\.go`)
)

// A user may have only the binary, whose manual cannot show source.
func TestUserPagesLinkToNoInternalSource(t *testing.T) {
	names := indexedPages(t)
	for _, pattern := range []string{"examples/README.md", "../README.md", "../node/client/*/README.md", "../node/client/typescript/*/README.md"} {
		matches, err := filepath.Glob(pattern)
		if err != nil || len(matches) == 0 {
			t.Fatalf("%s matches no page: %v", pattern, err)
		}
		names = append(names, matches...)
	}
	for _, name := range names {
		if slices.Contains(contributorPages, name) {
			continue
		}
		page, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, link := range sourceLink.FindAll(page, -1) {
			if !libraryLink.Match(link) {
				t.Errorf("%s links to %s; state the rule in the page, the reference or --help", name, link[1:])
			}
		}
	}
}
