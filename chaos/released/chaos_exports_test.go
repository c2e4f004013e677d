//go:build integration

package released

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/chaos/internal/releases"
)

// TestChaosExportsNothingNew keeps the test harness private, because a release would freeze whatever it exports.
// Constants and fields may be added: they are the rules, options and results of quorate chaos.
func TestChaosExportsNothingNew(t *testing.T) {
	list, err := os.ReadFile("testdata/declarations.txt")
	if err != nil {
		t.Fatal(err)
	}
	listed := strings.Split(string(list), "\n")
	_, importer := releases.Compiled(t, "../..")
	chaos, err := importer.Import(module + "/chaos")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range chaos.Scope().Names() {
		object := chaos.Scope().Lookup(name)
		if !object.Exported() {
			continue
		}
		for _, line := range declared(object) {
			kind, _, _ := strings.Cut(line, " ")
			if kind == "const" || kind == "field" {
				continue
			}
			declaration := line[:qualifiedName.FindStringIndex(line)[1]]
			if kind == "method" {
				declaration, _, _ = strings.Cut(line, "(")
			}
			isListed := func(l string) bool {
				return strings.HasPrefix(l, declaration+" ") || strings.HasPrefix(l, declaration+"(")
			}
			if !slices.ContainsFunc(listed, isListed) {
				t.Errorf("%s is new: move it to chaos/internal, or add %q to testdata/declarations.txt if users need it", declaration, line)
			}
		}
	}
}
