package tidy

import (
	"fmt"
	"go/ast"
	"go/types"
	"maps"
	"slices"
	"strings"
	"testing"
)

// ifHead is the head of an if statement that has an unrelated assignment.
type ifHead struct {
	file string
	line int
	text string // with white space normalized
}

// addedAssignments finds the unrelated assignments that a change adds, given the changed files before and after it.
//
// It compares statements by their text and not by their position, so moved code is not reported, but a copy is.
func addedAssignments(before, after []*file) (found []finding) {
	old := unrelatedAssignments(before)
	takeOld := func(matches func(ifHead) bool) bool {
		i := slices.IndexFunc(old, matches)
		if i >= 0 {
			old = slices.Delete(old, i, i+1)
		}
		return i >= 0
	}
	// Statements that stayed in their file are matched first, so that a finding names the copy and not its original.
	arrived := slices.DeleteFunc(unrelatedAssignments(after), func(h ifHead) bool {
		return takeOld(func(o ifHead) bool { return o.file == h.file && o.text == h.text })
	})
	for _, h := range arrived {
		if !takeOld(func(o ifHead) bool { return o.text == h.text }) {
			found = append(found, finding{text: fmt.Sprintf("%s:%d: the condition does not read the assignment, so put it on its own line", h.file, h.line)})
		}
	}
	return found
}

func unrelatedAssignments(files []*file) (heads []ifHead) {
	for _, f := range files {
		if f.generated() {
			continue
		}
		for n := range ast.Preorder(f.ast) {
			if s, ok := n.(*ast.IfStmt); ok && hasUnrelatedAssignment(s) {
				head := f.source[f.fset.Position(s.Pos()).Offset:f.fset.Position(s.Cond.End()).Offset]
				heads = append(heads, ifHead{f.name, f.line(s.Pos()), strings.Join(strings.Fields(string(head)), " ")})
			}
		}
	}
	return heads
}

// hasUnrelatedAssignment reports whether the head of an if statement assigns only values that its condition does not read.
func hasUnrelatedAssignment(s *ast.IfStmt) bool {
	var assigned []ast.Expr
	switch init := s.Init.(type) {
	case *ast.AssignStmt:
		assigned = init.Lhs
	case *ast.IncDecStmt:
		assigned = []ast.Expr{init.X}
	default:
		return false
	}
	for n := range ast.Preorder(s.Cond) {
		read, ok := n.(ast.Expr)
		if ok && slices.ContainsFunc(assigned, func(x ast.Expr) bool { return types.ExprString(x) == types.ExprString(read) }) {
			return false
		}
	}
	return true
}

// program returns a Go file whose statements begin on line 3.
func program(statements string) []byte {
	return []byte("package p\nfunc f() {\n" + statements + "\n}\n")
}

// places returns the FILE:LINE of each finding.
func places(found []finding) (list []string) {
	for _, f := range found {
		place, _, _ := strings.Cut(f.text, ": ")
		list = append(list, place)
	}
	return list
}

func TestOnlyAddedAssignmentsAreFound(t *testing.T) {
	const unrelated = "if a = 1; b {}"
	type statements map[string]string // by file
	for name, tc := range map[string]struct {
		before, after statements
		want          []string
	}{
		"added":            {nil, statements{"a.go": unrelated}, []string{"a.go:3"}},
		"increment":        {nil, statements{"a.go": "if a++; b {}"}, []string{"a.go:3"}},
		"related":          {nil, statements{"a.go": "if _, err := g(); err != nil {}\nif a.n++; a.n > 1 {}"}, nil},
		"head edited":      {statements{"a.go": unrelated}, statements{"a.go": "if a = 2; b {}"}, []string{"a.go:3"}},
		"body edited":      {statements{"a.go": unrelated}, statements{"a.go": "if a = 1; b { g() }"}, nil},
		"indented":         {statements{"a.go": "if a = 1; b &&\nc {}"}, statements{"a.go": "for {\n\tif a = 1; b &&\n\t\tc {}\n}"}, nil},
		"moved":            {statements{"a.go": unrelated}, statements{"a.go": "", "b.go": "g()\n" + unrelated}, nil},
		"repeated":         {statements{"a.go": unrelated}, statements{"a.go": unrelated + "\n" + unrelated}, []string{"a.go:4"}},
		"copied elsewhere": {statements{"b.go": unrelated}, statements{"a.go": unrelated, "b.go": unrelated}, []string{"a.go:3"}},
	} {
		parseAll := func(byFile statements) (files []*file) {
			for _, name := range slices.Sorted(maps.Keys(byFile)) {
				f, err := parse(name, program(byFile[name]))
				if err != nil {
					t.Fatal(err)
				}
				files = append(files, f)
			}
			return files
		}
		if got := places(addedAssignments(parseAll(tc.before), parseAll(tc.after))); !slices.Equal(got, tc.want) {
			t.Errorf("%s: found %q, want %q", name, got, tc.want)
		}
	}
}
