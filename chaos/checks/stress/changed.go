package main

import (
	"context"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
)

// drivers lists the Go tests that run the concurrent tests which are written in other languages.
var drivers = []struct{ files, dir, test string }{
	{"cmd/quorate/testdata/cluster/", "./cmd/quorate", "TestCluster"},
	{"node/client/python/tests/", "./chaos/e2e/applications", "TestPythonSteps"},
	{"node/client/internal/conformance/testdata/", "./node/client/internal/conformance", "TestConformance"},
}

// changedTests returns the names of the tests that differ from a commit, by package directory. Uncommitted and
// untracked files count.
func changedTests(ctx context.Context, commit string) (map[string][]string, error) {
	tracked, err := output(ctx, ".", "git", "diff", "-z", "--name-only", "--no-renames", commit, "--")
	if err != nil {
		return nil, err
	}
	untracked, err := output(ctx, ".", "git", "ls-files", "-z", "--others", "--exclude-standard")
	if err != nil {
		return nil, err
	}
	changed := map[string][]string{}
	for name := range strings.SplitSeq(tracked+untracked, "\x00") {
		for _, d := range drivers {
			if strings.HasPrefix(name, d.files) {
				changed[d.dir] = append(changed[d.dir], d.test)
			}
		}
		if !strings.HasSuffix(name, "_test.go") || strings.Contains(name, "testdata/") {
			continue
		}
		source, err := os.ReadFile(name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		before, _ := output(ctx, ".", "git", "show", commit+":"+name) // empty for a new file
		names, err := changedInFile(name, before, string(source))
		if err != nil {
			return nil, err
		}
		dir := "./" + path.Dir(name)
		changed[dir] = append(changed[dir], names...)
	}
	return changed, nil
}

// changedInFile returns the tests whose text is new. If a helper, a type or a variable is new or has changed, it
// returns all tests of the file.
func changedInFile(name, before, after string) ([]string, error) {
	file, err := parser.ParseFile(token.NewFileSet(), name, after, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	var all, changed []string
	helperChanged := false
	for _, decl := range slices.DeleteFunc(file.Decls, isImport) {
		text := after[decl.Pos()-file.FileStart : decl.End()-file.FileStart]
		differs := !strings.Contains(before, text)
		fn, ok := decl.(*ast.FuncDecl)
		if !ok || !testName.MatchString(fn.Name.Name) {
			helperChanged = helperChanged || differs
			continue
		}
		all = append(all, fn.Name.Name)
		if differs {
			changed = append(changed, fn.Name.Name)
		}
	}
	if helperChanged {
		return all, nil
	}
	return changed, nil
}

func isImport(decl ast.Decl) bool {
	d, ok := decl.(*ast.GenDecl)
	return ok && d.Tok == token.IMPORT
}
