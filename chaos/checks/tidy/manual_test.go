package tidy

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const (
	maxPages     = 35
	maxPageWords = 6000 // as counted by wc -w
)

func TestManualIsShort(t *testing.T) {
	pages, err := filepath.Glob(filepath.Join(root, "docs", "*.md"))
	if err != nil || len(pages) == 0 || len(pages) > maxPages {
		t.Errorf("the manual has %d pages; the limit is %d (%v)", len(pages), maxPages, err)
	}
	for _, p := range pages {
		page, err := os.ReadFile(p)
		if err != nil {
			t.Fatal(err)
		}
		words := len(strings.Fields(string(page)))
		if words > maxPageWords && filepath.Base(p) != "errors.md" { // generated, with a row per code
			t.Errorf("%s has %d words; the limit is %d", p, words, maxPageWords)
		}
	}
}

var (
	manualReference = regexp.MustCompile(`\b(docs/[a-z0-9-]+\.md)(?:#([\w-]+))?`)
	sourceFile      = regexp.MustCompile(`\.(go|py|ts|js|html|json|yaml|txt|sh|service)$`)
)

// TestSourceNamesExistingSections checks each reference to the manual in strings, comments and
// configuration files. Go tests are exempt, because they use such paths as sample data.
func TestSourceNamesExistingSections(t *testing.T) {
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
