package tidy

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	pageLink    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	pageHeading = regexp.MustCompile(`(?m)^#+ (.+)$`)
	pageCode    = regexp.MustCompile("(?ms)^```.*?^```$|`[^`\n]*`")
	noAnchor    = regexp.MustCompile(`[^\p{L}\p{N} _-]`)
	commentPage = regexp.MustCompile(`[\w./-]*\w\.md\b`)
)

func TestLinksLeadSomewhere(t *testing.T) {
	if testing.Short() {
		t.Skip("checks the whole source; run make tidy")
	}
	report(t, links(t, root))
	report(t, namedPages(load(t, root)))
}

// links finds relative Markdown links to missing files or headings.
func links(t *testing.T, root string) (found []finding) {
	t.Helper()
	err := filepath.WalkDir(root, func(p string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			if d.Name() == "node_modules" {
				return filepath.SkipDir
			}
			return enter(root, p, d.Name())
		}
		if !strings.HasSuffix(p, ".md") {
			return nil
		}
		page, err := os.ReadFile(p)
		if err != nil {
			return err
		}
		for _, m := range pageLink.FindAllStringSubmatch(pageCode.ReplaceAllString(string(page), ""), -1) {
			if strings.Contains(m[1], "://") {
				continue
			}
			file, anchor, _ := strings.Cut(m[1], "#")
			to := p
			if file != "" {
				to = filepath.Join(filepath.Dir(p), file)
			}
			if _, err := os.Stat(to); err != nil || anchor != "" && !hasHeading(to, anchor) {
				found = append(found, finding{text: p + ": broken link to " + m[1]})
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// hasHeading reports whether page has a heading with the given GitHub-style anchor.
func hasHeading(page, anchor string) bool {
	b, _ := os.ReadFile(page)
	for _, m := range pageHeading.FindAllStringSubmatch(string(b), -1) {
		if strings.ReplaceAll(noAnchor.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-") == anchor {
			return true
		}
	}
	return false
}

// namedPages finds comments that mention a missing Markdown file. Paths are relative to the package
// or the repository root.
func namedPages(tr *tree) (found []finding) {
	for _, f := range tr.files {
		for _, g := range f.ast.Comments {
			for _, name := range commentPage.FindAllString(g.Text(), -1) {
				_, here := os.Stat(filepath.Join(tr.root, f.dir(), name))
				_, there := os.Stat(filepath.Join(tr.root, name))
				if here != nil && there != nil {
					found = append(found, finding{text: f.name + ": a comment names " + name + ", which does not exist"})
				}
			}
		}
	}
	return found
}

func TestLinksFindsWhatIsPlanted(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"a.md": "# A heading, `with` code\n[fine](b.md#see-the-rest) [fine](#a-heading-with-code) [out](https://example.org/x)\n[gone](c.md) [gone](b.md#nowhere) `[code](x.md)`\n",
		"b.md": "## See the rest\n",
		"x.go": "// Package x is told of in b.md and in d/gone.md.\npackage x\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var all string
	for _, f := range append(links(t, dir), namedPages(load(t, dir))...) {
		all += f.text + "\n"
	}
	if strings.Count(all, "\n") != 3 || !strings.Contains(all, "to c.md") || !strings.Contains(all, "to b.md#nowhere") || !strings.Contains(all, "names d/gone.md") {
		t.Errorf("found:\n%s", all)
	}
}
