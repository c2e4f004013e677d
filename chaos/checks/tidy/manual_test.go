package tidy

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/chaos/internal/releases"
)

// Limits in words, as counted by wc -w.
const (
	maxPageWords    = 2500 // one page of the guide
	maxOpeningWords = 120  // before the first example of a guide page
)

// manualIndex lists the pages. It is not part of the guide.
const manualIndex = "docs/README.md"

// designPage explains the whole system in one piece, so it may exceed maxPageWords.
const designPage = "docs/design.md"

var (
	guidePage     = regexp.MustCompile(`^docs/((start|understand|develop|coding|govern|operate)/)?[a-z0-9-]+\.md$`)
	indexEntry    = regexp.MustCompile(`(?m)^- \[[^\]]+\]\(([^)]+)\): `)
	generatedPage = regexp.MustCompile(`(?m)^<!-- .*DO NOT EDIT.* -->$`)
	// historyPage matches the pages that may name a release or a format.
	historyPage = regexp.MustCompile(`^docs/(operate/upgrades|understand/benchmarks|contributing|reference/upgrade-.*)\.md$`)
)

// writtenPages returns the Markdown files that are not generated, by path from the root.
func writtenPages(t *testing.T) map[string]string {
	t.Helper()
	pages := map[string]string{}
	err := fs.WalkDir(os.DirFS(root), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || name == ".":
			return err
		case d.IsDir() && d.Name() == "node_modules":
			return fs.SkipDir
		case d.IsDir():
			return enter(root, filepath.Join(root, name), d.Name())
		case !strings.HasSuffix(name, ".md"):
			return nil
		}
		text, err := os.ReadFile(filepath.Join(root, name))
		if !generatedPage.Match(text) {
			pages[name] = string(text)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return pages
}

// A pattern that missed a folder would let the tests of the guide pass without checking its pages.
func TestGuidePageMatchesTheIndex(t *testing.T) {
	index, err := os.ReadFile(filepath.Join(root, manualIndex))
	if err != nil {
		t.Fatal(err)
	}
	guide, reference, found := strings.Cut(string(index), "\n## Reference\n")
	if !found {
		t.Fatalf("%s has no group Reference", manualIndex)
	}
	for group, want := range map[string]bool{guide: true, reference: false} {
		for _, entry := range indexEntry.FindAllStringSubmatch(group, -1) {
			if got := guidePage.MatchString("docs/" + entry[1]); got != want {
				t.Errorf("guidePage matches docs/%s: %t, want %t", entry[1], got, want)
			}
		}
	}
}

func TestGuidePagesAreShort(t *testing.T) {
	checked := 0
	for name, text := range writtenPages(t) {
		if !guidePage.MatchString(name) || name == designPage {
			continue
		}
		checked++
		if words := len(strings.Fields(text)); words > maxPageWords {
			t.Errorf("%s has %d words; the limit is %d, so split it by topic", name, words, maxPageWords)
		}
	}
	if checked == 0 {
		t.Error("found no page of the guide")
	}
}

func TestGuidePagesOpenWithAnExample(t *testing.T) {
	for name, text := range writtenPages(t) {
		opening, _, found := strings.Cut(text, "\n```")
		early := found && len(strings.Fields(opening)) <= maxOpeningWords
		if guidePage.MatchString(name) && !early {
			t.Errorf("%s has no code block within its first %d words", name, maxOpeningWords)
		}
	}
}

func TestManualStatesThePresent(t *testing.T) {
	pattern := `\b[Ff]ormats? \d`
	for _, release := range releases.All {
		pattern += "|" + release.Commit
	}
	history := regexp.MustCompile(pattern)
	for name, text := range writtenPages(t) {
		if !within(name, "docs") || name == manualIndex || historyPage.MatchString(name) {
			continue
		}
		if found := history.FindString(text); found != "" {
			t.Errorf("%s names %q; move the fact to docs/operate/upgrades.md", name, found)
		}
	}
}

var (
	manualReference = regexp.MustCompile(`\b(docs/(?:[a-z]+/)?[a-z0-9-]+\.md)(?:#([\w-]+))?`)
	sourceFile      = regexp.MustCompile(`(\.(go|py|ts|js|html|json|yaml|txt|sh|service|mk)|Makefile)$`)
)

// TestSourceNamesExistingSections checks each reference to the manual in strings, comments and
// configuration files. Go tests are exempt, because they use such paths as sample data.
func TestSourceNamesExistingSections(t *testing.T) {
	if testing.Short() {
		t.Skip("checks the whole source; run make tidy")
	}
	err := filepath.WalkDir(root, func(p string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.Name() == "node_modules":
			return filepath.SkipDir
		case d.IsDir():
			return enter(root, p, d.Name())
		case !sourceFile.MatchString(p) || strings.HasSuffix(p, "_test.go"):
			return nil
		}
		text, err := os.ReadFile(p)
		for _, m := range manualReference.FindAllStringSubmatch(string(text), -1) {
			page := filepath.Join(root, m[1])
			if _, err := os.Stat(page); err != nil || m[2] != "" && !hasHeading(page, m[2]) {
				t.Errorf("%s: broken reference to %s", p, m[0])
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
