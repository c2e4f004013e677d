package apicheck

import (
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"golang.org/x/exp/apidiff"

	"github.com/quorate/quorate/chaos/internal/releases"
)

const module = releases.Module

// TestReleasedAPIIsCompatible compares the Go API with the source of each
// release commit, so no file in the working tree can hide a break. Each release is compared in its own layout.
func TestReleasedAPIIsCompatible(t *testing.T) {
	_, deps := releases.Compiled(t, "../../..")
	var sources []string
	for _, r := range releases.All {
		sources = append(sources, r.Source(t))
	}
	for _, view := range []layout{mergedLedger, splitLedger} {
		now := loadAPI(t, "../../..", deps, view)
		first := slices.IndexFunc(sources, func(source string) bool { return layoutOf(source) == view })
		var history []*apidiff.Module
		for _, source := range sources[first:] {
			history = append(history, loadAPI(t, source, deps, view))
		}
		for i, r := range releases.All[first:] {
			if layoutOf(sources[first+i]) != view {
				break
			}
			for _, message := range breaks(history[i], now, history[i+1:]) {
				t.Errorf("incompatible with release %s: %s", r.Commit, message)
			}
		}
		if view == splitLedger {
			checkDeclarationsAreListed(t, history[len(history)-1])
		}
	}
}

// breaks returns the incompatible changes from old to now, except those that a
// later release forces.
func breaks(old, now *apidiff.Module, later []*apidiff.Module) (messages []string) {
	forced := map[string]bool{}
	for _, release := range later {
		for _, message := range incompatible(old, release) {
			forced[message] = forced[message] || cannotUndo(message, release)
		}
	}
	return slices.DeleteFunc(incompatible(old, now), func(message string) bool {
		return forced[message] || newFormat.MatchString(message)
	})
}

// FormatNow is defined as the newest ledger format, so it grows by design.
var newFormat = regexp.MustCompile(`^\./ledger(/shard)?\.FormatNow: value changed `)

func incompatible(old, now *apidiff.Module) (messages []string) {
	for _, c := range slices.Concat(apidiff.ModuleChanges(old, now).Changes, movedChanges(old, now)) {
		if message, differs := withoutOwnPath(c.Message); differs && !c.Compatible {
			messages = append(messages, message)
		}
	}
	slices.Sort(messages)
	return slices.Compact(messages)
}

// cannotUndo reports whether undoing a change would break the release that
// shipped it. A name has only one type and one value, and a struct cannot be
// comparable if an exported field is not. A removal can always be undone.
func cannotUndo(message string, release *apidiff.Module) bool {
	name, change, _ := strings.Cut(message, ": ")
	if change != "old is comparable, new is not" {
		return strings.HasPrefix(change, "changed from ") || strings.HasPrefix(change, "value changed from ")
	}
	dir, name, _ := strings.Cut(strings.TrimPrefix(name, "./"), ".")
	for _, p := range release.Packages {
		if o := p.Scope().Lookup(name); o != nil && p.Path() == module+"/"+dir {
			s, ok := o.Type().Underlying().(*types.Struct)
			return ok && slices.ContainsFunc(slices.Collect(s.Fields()), func(f *types.Var) bool {
				return f.Exported() && !types.Comparable(f.Type())
			})
		}
	}
	return false
}

func TestOnlyConflictsBetweenReleasesAreExcused(t *testing.T) {
	api := func(source string) *apidiff.Module {
		root := t.TempDir()
		if err := os.CopyFS(root, fstest.MapFS{"p/p.go": {Data: []byte("package p; " + source)}}); err != nil {
			t.Fatal(err)
		}
		return loadAPI(t, root, nil, splitLedger)
	}
	for _, tc := range []struct {
		old, now string
		excused  bool // once a later release has shipped it
	}{
		{"type T struct{ Key []byte }", "type T struct{ Keys [][]byte }", false},
		{"type T struct{}", "type T struct{ dial func() }", false},
		{"type T interface{ A() }", "type T interface{ A(); B() }", false},
		{"type T struct{}", "type T struct{ Parts []int }", true},
		{"func F()  {}", "func F(int) {}", true},
		{"const C = 1", "const C = 2", true},
	} {
		old, now := api(tc.old), api(tc.now)
		if got := breaks(old, now, nil); len(got) != 1 {
			t.Errorf("%+v, unreleased: %q", tc, got)
		}
		if got := breaks(old, now, []*apidiff.Module{now}); (len(got) == 0) != tc.excused {
			t.Errorf("%+v, released: %q", tc, got)
		}
	}
}

// loadAPI type-checks the declarations of the public packages below root. It
// skips function bodies, which is far cheaper than compiling a release.
func loadAPI(t *testing.T, root string, deps types.Importer, view layout) *apidiff.Module {
	t.Helper()
	imp := &sourceImporter{root: root, deps: deps, view: view, files: token.NewFileSet(), loaded: map[string]*types.Package{}}
	m := &apidiff.Module{Path: module}
	tree := os.DirFS(root)
	err := fs.WalkDir(tree, ".", func(dir string, d fs.DirEntry, err error) error {
		if err != nil || !d.IsDir() || dir == "." {
			return err
		}
		_, notModule := fs.Stat(tree, dir+"/go.mod")
		if notModule == nil || d.Name()[0] == '.' || slices.Contains([]string{"cmd", "internal", "testdata", "node_modules"}, d.Name()) {
			return fs.SkipDir
		}
		p, err := imp.Import(module + "/" + dir)
		if _, empty := err.(*build.NoGoError); empty {
			return nil
		}
		// A package of tests exports nothing, so no program depends on its path.
		if err == nil && slices.ContainsFunc(p.Scope().Names(), token.IsExported) && !view.merges(dir) {
			m.Packages = append(m.Packages, p)
		}
		return err
	})
	if err != nil || len(m.Packages) == 0 {
		t.Fatalf("loaded %d packages from %s: %v", len(m.Packages), root, err)
	}
	return m
}

// releasedPaths maps moved internal packages to their first released paths. Released programs reach
// their types through aliases in package node, so the move does not affect them.
var releasedPaths = strings.NewReplacer("/internal/admin/restore", "", "/internal/work/dispatch", "/internal/agents",
	"/internal/policy/", "/internal/", "/internal/work/", "/internal/", "/internal/audit/merkle", "/internal/merkle")

// sourceImporter loads this module's packages from source and others from deps.
type sourceImporter struct {
	root   string
	deps   types.Importer
	view   layout
	files  *token.FileSet
	loaded map[string]*types.Package
}

func (s *sourceImporter) Import(path string) (*types.Package, error) {
	dir, ours := strings.CutPrefix(path, module+"/")
	if !ours {
		p, err := s.deps.Import(path)
		if err != nil { // no longer a dependency: only a declaration that uses it fails
			p = types.NewPackage(path, filepath.Base(path))
			p.MarkComplete()
		}
		return p, nil
	}
	if p := s.loaded[path]; p != nil {
		return p, nil
	}
	found, err := build.ImportDir(filepath.Join(s.root, dir), 0)
	if err != nil {
		return nil, err
	}
	var files []*ast.File
	for _, name := range found.GoFiles {
		f, err := parser.ParseFile(s.files, filepath.Join(found.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, f)
	}
	releasedPath := releasedPaths.Replace(path)
	if s.view.merges(dir) {
		releasedPath = module + "/ledger"
	}
	s.loaded[path], err = (&types.Config{Importer: s, IgnoreFuncBodies: true}).Check(releasedPath, s.files, files, nil)
	return s.loaded[path], err
}
