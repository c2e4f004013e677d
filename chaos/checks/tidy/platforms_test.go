package tidy

import (
	"bytes"
	"cmp"
	"encoding/json"
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

var platforms = flag.String("platforms", "", "space-separated list of GOOS/GOARCH or GOOS/GOARCH/TAG to type-check")

// TestPlatforms type-checks the module and its dependencies for other platforms. That finds the compile
// errors of a cross build in seconds instead of minutes, but does not assemble or link.
func TestPlatforms(t *testing.T) {
	if *platforms == "" {
		t.Skip("needs -platforms") // make check-platforms passes it
	}
	fset := token.NewFileSet()
	parsed := map[string]*ast.File{}
	for _, platform := range strings.Fields(*platforms) {
		t.Run(platform, func(t *testing.T) {
			goos, rest, _ := strings.Cut(platform, "/")
			goarch, tag, _ := strings.Cut(rest, "/")
			checked := map[string]*types.Package{"unsafe": types.Unsafe}
			for _, p := range listPackages(t, []string{"GOOS=" + goos, "GOARCH=" + goarch}, "-tags="+tag, "./...") {
				if p.ImportPath == "unsafe" {
					continue
				}
				var files []*ast.File
				for _, name := range p.GoFiles {
					path := filepath.Join(p.Dir, name)
					if parsed[path] == nil {
						f, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
						if err != nil {
							t.Fatal(err)
						}
						parsed[path] = f
					}
					files = append(files, parsed[path])
				}
				conf := types.Config{Importer: checkedImports{p.ImportMap, checked}, Sizes: types.SizesFor("gc", goarch),
					IgnoreFuncBodies: p.Standard, Error: func(err error) { t.Error(err) }}
				checked[p.ImportPath], _ = conf.Check(p.ImportPath, fset, files, nil) // Error has reported the errors
			}
		})
	}
}

type listedPackage struct {
	ImportPath, Dir string
	Standard        bool
	GoFiles         []string
	ImportMap       map[string]string
}

// listPackages returns the packages that args select and their dependencies, dependencies first.
func listPackages(t *testing.T, env []string, args ...string) (list []listedPackage) {
	t.Helper()
	cmd := exec.Command("go", append([]string{"list", "-deps", "-json=ImportPath,Dir,Standard,GoFiles,ImportMap"}, args...)...)
	var stderr bytes.Buffer
	cmd.Dir, cmd.Env, cmd.Stderr = "../../..", append(append(os.Environ(), "CGO_ENABLED=0"), env...), &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v\n%s", err, &stderr)
	}
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p listedPackage
		if err := d.Decode(&p); err != nil {
			t.Fatal(err)
		}
		list = append(list, p)
	}
	return list
}

// checkedImports resolves one package's imports among the packages checked so far.
type checkedImports struct {
	vendored map[string]string
	checked  map[string]*types.Package
}

func (i checkedImports) Import(path string) (*types.Package, error) {
	return i.checked[cmp.Or(i.vendored[path], path)], nil
}
