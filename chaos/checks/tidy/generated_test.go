//go:build integration

package tidy

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Reviews collapse the files that .gitattributes marks, so a handwritten file must not be among them.
func TestGitAttributesMarkExactlyTheGeneratedFiles(t *testing.T) {
	requireGit(t)
	if _, err := os.Stat(filepath.Join(root, ".git")); err != nil {
		t.Skip("the source is not a git checkout")
	}
	c := checkout{t, root}
	const marker = `^(// Code generated .* DO NOT EDIT\.$|// @generated |<!-- Generated .* DO NOT EDIT\. -->$)`
	generated := strings.Split(c.git("grep", "--untracked", "-lE", marker, "--", "*.go", "*.ts", "*.md", ":!*/testdata/*"), "\n")
	marked := strings.Split(c.git("ls-files", "--cached", "--others", "--exclude-standard", ":(attr:linguist-generated)"), "\n")
	for _, name := range generated {
		if !slices.Contains(marked, name) {
			t.Errorf("%s is generated: mark it linguist-generated in .gitattributes", name)
		}
	}
	for _, name := range marked {
		if name != "" && !slices.Contains(generated, name) {
			t.Errorf(".gitattributes marks %s, which does not say that it is generated", name)
		}
	}
}
