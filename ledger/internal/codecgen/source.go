package main

import (
	"fmt"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"strings"
)

// ledgerPath is the import path of the directory tree in which the types of fields may be declared.
const ledgerPath = "github.com/quorate/quorate/ledger"

// source holds the declarations of a package and of the ledger packages that it imports.
type source struct {
	root       string // the directory of ledgerPath
	fset       *token.FileSet
	imported   map[string]*types.Package
	directives []*directive

	pkg   *types.Package
	files []*ast.File
}

// directive is one field of a //codec: comment.
type directive struct {
	verb  string
	name  string
	pos   token.Pos
	pkg   *types.Package
	field types.Object // nil: the type has no such field
	used  bool
}

// load reads the package in dir, which is a directory named ledger or lies below one.
func load(dir string) (*source, error) {
	root, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	for filepath.Base(root) != "ledger" {
		if root == filepath.Dir(root) {
			return nil, fmt.Errorf("%s is outside the ledger directory", dir)
		}
		root = filepath.Dir(root)
	}
	s := &source{root: root, fset: token.NewFileSet(), imported: map[string]*types.Package{}}
	s.pkg, s.files, err = s.check(dir, "")
	return s, err
}

// Import implements types.Importer. It leaves packages outside the ledger unresolved, because no field has their types.
func (s *source) Import(path string) (*types.Package, error) {
	below, ok := strings.CutPrefix(path, ledgerPath+"/")
	if !ok {
		return nil, fmt.Errorf("%s is outside the ledger", path)
	}
	if s.imported[path] == nil {
		pkg, _, err := s.check(filepath.Join(s.root, below), path)
		if err != nil {
			return nil, err
		}
		s.imported[path] = pkg
	}
	return s.imported[path], nil
}

// check parses and type-checks the hand-written declarations in dir.
func (s *source) check(dir, path string) (*types.Package, []*ast.File, error) {
	listing, err := build.ImportDir(dir, 0)
	if err != nil {
		return nil, nil, err
	}
	var files []*ast.File
	for _, name := range listing.GoFiles {
		if name == outputFile {
			continue
		}
		file, err := parser.ParseFile(s.fset, filepath.Join(dir, name), nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return nil, nil, err
		}
		files = append(files, file)
	}
	// Type errors are expected without the generated file. The compiler reports the real ones.
	config := types.Config{Importer: s, IgnoreFuncBodies: true, Error: func(error) {}}
	pkg, _ := config.Check(path, s.fset, files, nil)
	for _, file := range files {
		s.collectDirectives(pkg, file)
	}
	return pkg, files, nil
}

func (s *source) collectDirectives(pkg *types.Package, file *ast.File) {
	documented := map[*ast.CommentGroup]types.Type{}
	for _, decl := range file.Decls {
		if group, ok := decl.(*ast.GenDecl); ok && group.Tok == token.TYPE && len(group.Specs) == 1 {
			documented[group.Doc] = pkg.Scope().Lookup(group.Specs[0].(*ast.TypeSpec).Name.Name).Type()
		}
	}
	for _, group := range file.Comments {
		for _, comment := range group.List {
			text, ok := strings.CutPrefix(comment.Text, "//codec:")
			if !ok {
				continue
			}
			verb, names, _ := strings.Cut(text, " ")
			for name := range strings.SplitSeq(names, " ") {
				d := &directive{verb: verb, name: name, pos: comment.Pos(), pkg: pkg, field: ownField(documented[group], name)}
				s.directives = append(s.directives, d)
			}
		}
	}
}

// ownField returns a field that t declares, or nil. A directive must not reach a promoted field, which other commands share.
func ownField(t types.Type, name string) types.Object {
	if t == nil {
		return nil
	}
	if fields, ok := t.Underlying().(*types.Struct); ok {
		for field := range fields.Fields() {
			if field.Name() == name {
				return field
			}
		}
	}
	return nil
}

// takeDirective reports whether a field has a directive, and marks it as used.
func (s *source) takeDirective(field types.Object, verb string) bool {
	for _, d := range s.directives {
		if d.field == field && d.verb == verb {
			d.used = true
			return true
		}
	}
	return false
}

// checkDirectivesUsed returns an error for a directive of the package that no generated method follows.
func (s *source) checkDirectivesUsed() error {
	for _, d := range s.directives {
		if d.pkg == s.pkg && !d.used {
			return s.errorf(d.pos, "//codec:%s %s has no effect: name a string (text) or a [32]byte (optional) of a generated codec", d.verb, d.name)
		}
	}
	return nil
}

func (s *source) errorf(pos token.Pos, format string, args ...any) error {
	return fmt.Errorf("%s: %s", s.fset.Position(pos), fmt.Sprintf(format, args...))
}

// declares reports whether t has a method of its own, as opposed to a promoted one.
func declares(t *types.Named, name string) bool {
	for method := range t.Methods() {
		if method.Name() == name {
			return true
		}
	}
	return false
}
