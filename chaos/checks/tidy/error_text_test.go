package tidy

import (
	"fmt"
	"go/ast"
	"go/types"
	"regexp"
	"slices"
	"testing"
)

// textSearch matches the functions of packages strings and regexp that search a text.
var textSearch = regexp.MustCompile(`^strings\.(Contains|Has|Cut|Index|LastIndex|EqualFold)|\.(MatchString|Find\w*String\w*)$`)

// allowedErrorMatches lists the functions that may search a task's error, with the reason.
var allowedErrorMatches = map[string]string{
	"ledger/task.planUncaught":      "released SDKs name the failed step only in their error",
	"ledger/task.clearBackoffError": "reads the step's name after checking the cause",
	"ledger/task.restoreError":      "edits the message",

	"cmd/quorate/internal/coding/hook.stoppedAfterCommit": "a holder reads the reason for its own release",
}

func isTaskError(f *file, x ast.Expr) bool {
	s, ok := x.(*ast.SelectorExpr)
	return ok && (s.Sel.Name == "LastError" || f.dir() == "ledger/task" && types.ExprString(s) == "e.err")
}

func matchesTaskError(f *file, n ast.Node) bool {
	isError := func(x ast.Expr) bool { return isTaskError(f, x) }
	switch n := n.(type) {
	case *ast.CallExpr:
		return textSearch.MatchString(types.ExprString(n.Fun)) && slices.ContainsFunc(n.Args, isError)
	case *ast.SwitchStmt:
		return isError(n.Tag)
	case *ast.IndexExpr:
		return isError(n.Index)
	case *ast.BinaryExpr:
		compares := n.Op.String() == "==" || n.Op.String() == "!="
		return compares && isError(n.X) != isError(n.Y) && types.ExprString(n.Y) != `""`
	}
	return false
}

// errorMatches finds the code of the ledger, the nodes and the CLI that searches or compares a task's error.
func errorMatches(files []*file) (found []finding) {
	for _, f := range files {
		checked := slices.ContainsFunc([]string{"ledger", "node", "cmd"}, func(top string) bool { return within(f.dir(), top) })
		if !checked || f.test() || within(f.dir(), "node/client") {
			continue
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			if fn, ok := n.(*ast.FuncDecl); ok {
				return allowedErrorMatches[f.dir()+"."+fn.Name.Name] == ""
			}
			if matchesTaskError(f, n) {
				found = append(found, finding{text: fmt.Sprintf("%s:%d: a user can write any text into a task's error; use package ledger/cause", f.name, f.line(n.Pos()))})
			}
			return true
		})
	}
	return found
}

func TestNoDecisionReadsATasksError(t *testing.T) {
	for _, f := range errorMatches(load(t, root).files) {
		t.Error(f.text)
	}
}

func TestErrorMatchesAreFound(t *testing.T) {
	for statement, want := range map[string]int{
		`_ = strings.HasPrefix(t.LastError, "rejected")`: 1,
		`_ = pattern.MatchString(t.LastError)`:           1,
		`_ = t.LastError == timeout`:                     1,
		`_ = known[t.LastError]`:                         1,
		`switch t.LastError {}`:                          1,
		`_ = t.LastError != ""`:                          0,
		`_ = t.LastError != seen.LastError`:              0,
		`print("failed: " + t.LastError)`:                0,
	} {
		f, err := parse("node/a.go", program(statement))
		if err != nil {
			t.Fatal(err)
		}
		if got := len(errorMatches([]*file{f})); got != want {
			t.Errorf("%s: %d findings, want %d", statement, got, want)
		}
	}
}
