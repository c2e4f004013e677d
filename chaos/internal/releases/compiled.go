package releases

import (
	"encoding/json"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
)

// Module is the path of the released Go module.
const Module = "github.com/quorate/quorate"

// Compiled builds the module in root. It returns the paths of its public
// packages, and an importer for them and their dependencies.
func Compiled(t testing.TB, root string) (public []string, imp types.Importer) {
	t.Helper()
	out := run(t, root, "go", "list", "-export", "-deps", "-json=ImportPath,Export,Name", "./...")
	exports := map[string]string{}
	for d := json.NewDecoder(strings.NewReader(out)); d.More(); {
		var p struct{ ImportPath, Export, Name string }
		if err := d.Decode(&p); err != nil {
			t.Fatal(err)
		}
		exports[p.ImportPath] = p.Export
		if strings.HasPrefix(p.ImportPath+"/", Module+"/") && p.Name != "main" && !slices.Contains(strings.Split(p.ImportPath, "/"), "internal") {
			public = append(public, p.ImportPath)
		}
	}
	return public, importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
}
