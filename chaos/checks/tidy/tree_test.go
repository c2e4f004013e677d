package tidy

import (
	"bytes"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

const module = "github.com/quorate/quorate"

// file is one parsed Go file; name is slash-separated, relative to the root.
type file struct {
	name   string
	source []byte
	lines  int
	fset   *token.FileSet
	ast    *ast.File
}

func parse(name string, source []byte) (*file, error) {
	fset := token.NewFileSet()
	parsed, err := parser.ParseFile(fset, name, source, parser.ParseComments)
	if err != nil {
		return nil, err
	}
	return &file{name: name, source: source, lines: bytes.Count(source, []byte("\n")), fset: fset, ast: parsed}, nil
}

// dir returns the package directory, or "" for the root.
func (f *file) dir() string {
	if d := path.Dir(f.name); d != "." {
		return d
	}
	return ""
}

func (f *file) test() bool { return strings.HasSuffix(f.name, "_test.go") }

// generated reports whether the file is generated code.
func (f *file) generated() bool { return ast.IsGenerated(f.ast) }

func (f *file) line(p token.Pos) int { return f.fset.Position(p).Line }

// tree is a source tree.
type tree struct {
	root  string
	files []*file
}

// moduleTree is the main module's source, which all rules share.
var moduleTree = sync.OnceValues(func() (*tree, error) { return parseTree(root) })

// load returns the source tree in dir. Under -short, it skips a test that needs the whole module.
func load(t *testing.T, dir string) *tree {
	t.Helper()
	parse := func() (*tree, error) { return parseTree(dir) }
	if dir == root {
		if testing.Short() {
			t.Skip("checks the whole source; run make tidy")
		}
		parse = moduleTree
	}
	tr, err := parse()
	if err != nil {
		t.Fatal(err)
	}
	return &tree{root: tr.root, files: slices.Clone(tr.files)} // a rule may filter its copy
}

// parseTree parses every Go file under root, skipping other modules, testdata and hidden directories.
func parseTree(root string) (*tree, error) {
	tr := &tree{root: root}
	err := filepath.WalkDir(root, func(p string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			return enter(root, p, d.Name())
		}
		if !strings.HasSuffix(p, ".go") {
			return nil
		}
		rel, err := filepath.Rel(root, p)
		if err != nil {
			return err
		}
		source, err := os.ReadFile(p)
		if err != nil {
			return err
		}
		f, err := parse(filepath.ToSlash(rel), source)
		if err != nil {
			return err
		}
		tr.files = append(tr.files, f)
		return nil
	})
	return tr, err
}

func enter(root, p, name string) error {
	if p == root {
		return nil
	}
	if name == "testdata" || strings.HasPrefix(name, ".") || name == "bin" || name == "dist" {
		return filepath.SkipDir
	}
	if _, err := os.Stat(filepath.Join(p, "go.mod")); err == nil {
		return filepath.SkipDir
	}
	return nil
}

// ours returns an import's module-relative path and reports whether it is in this module.
func ours(spec *ast.ImportSpec) (string, bool) {
	p := strings.Trim(spec.Path.Value, `"`)
	if p == module {
		return "", true
	}
	return strings.CutPrefix(p, module+"/")
}
