package tidy

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// tryIt matches a go test command in the docs.
var tryIt = regexp.MustCompile("`go test \\./([a-z/]+) -run (Test[A-Za-z]+)`")

// TestLayersHavePagesAndTests checks that docs/start/layers.md lists an existing page and test
// for each layer.
func TestLayersHavePagesAndTests(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(root, "docs", "start", "layers.md"))
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(string(page), "\n")
	for _, l := range api.LayerTable() {
		row := ""
		for _, line := range lines {
			if strings.HasPrefix(line, "| L"+string(rune('0'+l.Layer))+" "+l.Name+" | "+l.Question+" |") {
				row = line
			}
		}
		found := tryIt.FindStringSubmatch(row)
		if found == nil || !strings.Contains(row, ".md") {
			t.Errorf("docs/start/layers.md lists no page and test for layer %d %s: %q", l.Layer, l.Name, row)
			continue
		}
		files, err := filepath.Glob(filepath.Join(root, filepath.FromSlash(found[1]), "*_test.go"))
		if err != nil {
			t.Fatal(err)
		}
		there := false
		for _, name := range files {
			b, err := os.ReadFile(name)
			there = there || err == nil && strings.Contains(string(b), "\nfunc "+found[2]+"(")
		}
		if !there {
			t.Errorf("layer %d: test %s not found in %s", l.Layer, found[2], found[1])
		}
	}
}
