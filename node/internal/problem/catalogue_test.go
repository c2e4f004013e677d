package problem

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

var codeWords = regexp.MustCompile(`^[a-z]+(_[a-z]+)*$`)

func TestEntriesAreComplete(t *testing.T) {
	seen := map[string]bool{}
	for _, x := range catalogue {
		if seen[x.code] || !codeWords.MatchString(x.code) {
			t.Errorf("code %q is declared twice, or is not in snake_case", x.code)
		}
		seen[x.code] = true
		if x.status < 400 || x.status > 599 || x.layer < 0 || x.layer > 7 || x.layer == 0 && !x.local {
			t.Errorf("%s: status %d, layer %d", x.code, x.status, x.layer)
		}
		if x.retry != api.RetryNo && x.retry != api.RetryLater && x.retry != api.RetrySameKey {
			t.Errorf("%s: retry %q", x.code, x.retry)
		}
		for _, s := range []string{x.meaning, x.varies, x.noHint} {
			if s != "" && !strings.HasSuffix(s, ".") {
				t.Errorf("%s: %q is not a sentence", x.code, s)
			}
		}
		if said := len(x.advice()); x.meaning == "" || said == 0 || said != max(len(x.hint), len(x.varies), len(x.noHint)) {
			t.Errorf("%s: set meaning, and exactly one of hint, varies and noHint", x.code)
		}
	}
}

// The Errorf method is this package's only caller of api.Errorf and attaches the entry's hint. Where
// hints vary, each caller supplies its own.
func TestErrorsHaveHints(t *testing.T) {
	if e := noLeader.Errorf("x"); e.Hint != noLeader.hint || e.Hint == "" {
		t.Errorf("the hint is %q", e.Hint)
	}
	files := parse(t, ".")
	varies := map[string]bool{}
	inspect(files, func(n ast.Node) {
		if v, ok := n.(*ast.ValueSpec); ok && len(v.Values) == 1 {
			ast.Inspect(v.Values[0], func(n ast.Node) bool {
				kv, ok := n.(*ast.KeyValueExpr)
				varies[v.Names[0].Name] = varies[v.Names[0].Name] || ok && name(kv.Key) == "varies"
				return true
			})
		}
	})
	if !varies["unknownState"] || varies["noLeader"] {
		t.Fatalf("found %v", varies)
	}
	apiCalls := 0
	inspect(files, func(n ast.Node) {
		if s, ok := n.(*ast.SelectorExpr); ok && s.Sel.Name == "Errorf" && name(s.X) == "api" {
			apiCalls++
		}
	})
	hinted := map[ast.Node]bool{}
	inspect(parse(t, "../.."), func(n ast.Node) {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			return
		}
		s, ok := call.Fun.(*ast.SelectorExpr)
		switch {
		case !ok:
		case s.Sel.Name == "WithHint":
			hinted[s.X] = true
		case strings.HasSuffix(s.Sel.Name, "Errorf") && varies[name(s.X)] && !hinted[call]:
			t.Errorf("%s has no default hint: add WithHint", name(s.X))
		}
	})
	if apiCalls != 1 {
		t.Errorf("%d places create errors without an entry", apiCalls-1)
	}
}

// Every ledger rejection code has a catalogue entry.
func TestLedgerCodesHaveEntries(t *testing.T) {
	for c := ledger.OK + 1; c.String() != ""; c++ {
		if x := refusals[c]; x == nil || x.code != c.String() {
			t.Errorf("%s has no entry", c)
			continue
		}
		if e := Refused(ledger.Outcome{Code: c, State: ledger.StateReady}, ledger.TaskID{}); e.Hint == "" && refusals[c].noHint == "" {
			t.Errorf("%s comes without a hint", c)
		}
	}
	if e := RefusedChange(ledger.Outcome{Code: 250}); e.Code != "internal" {
		t.Errorf("a code of a later release is %v", e)
	}
}

// makers lists the error constructors of packages that cannot import this one. The values are the
// argument indexes of status, layer, code and retry, or -1 if the function supplies the value.
var makers = map[string][4]int{"Errorf": {0, 1, 2, 3}, "errBad": {-1, -1, 0, -1}, "wrapped": {-1, 1, 2, -1}}

// Error codes created in other packages are in the catalogue, with matching status, layer and
// retry.
func TestClientCodesHaveEntries(t *testing.T) {
	entries := map[string]*entry{}
	for _, x := range catalogue {
		entries[x.code] = x
	}
	retries := map[string]api.Retry{"RetryNo": api.RetryNo, "RetryLater": api.RetryLater, "RetrySameKey": api.RetrySameKey}
	found := map[string]bool{}
	inspect(parse(t, "../../api", "../../client", "../../../cmd/quorate"), func(n ast.Node) {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			return
		}
		at, ok := makers[name(call.Fun)]
		if s, is := call.Fun.(*ast.SelectorExpr); !ok || is && name(s.X) != "api" {
			return
		}
		arg := func(i int) string {
			if at[i] < 0 {
				return ""
			}
			return name(call.Args[at[i]])
		}
		code, _ := strconv.Unquote(arg(2))
		if code == "" { // a variable; its values are checked at the constructor calls or below
			return
		}
		found[code] = true
		x := entries[code]
		if x == nil {
			t.Errorf("%s has no entry in clients.go", code)
			return
		}
		if s, err := strconv.Atoi(arg(0)); err == nil && s != x.status {
			t.Errorf("%s: status %d there, %d in the catalogue", code, s, x.status)
		}
		if l, err := strconv.Atoi(arg(1)); err == nil && l != x.layer && x.layer != 0 {
			t.Errorf("%s: layer %d there, %d in the catalogue", code, l, x.layer)
		}
		if r, ok := retries[arg(3)]; ok && r != x.retry && code != "outcome_unknown" { // a client without a key cannot retry
			t.Errorf("%s: retry %s there, %s in the catalogue", code, r, x.retry)
		}
	})
	for _, code := range []string{"wrong_type", "untrusted_node", "backup_failed", "ledgers_differ"} {
		if !found[code] {
			t.Errorf("%s was not found: check that makers still lists the constructors", code)
		}
	}
}

// parse recursively parses the non-test Go files in dirs.
func parse(t *testing.T, dirs ...string) (files []*ast.File) {
	t.Helper()
	for _, dir := range dirs {
		err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
			files = append(files, f)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return files
}

func inspect(files []*ast.File, see func(ast.Node)) {
	for _, f := range files {
		ast.Inspect(f, func(n ast.Node) bool { see(n); return true })
	}
}

// name returns an expression's last identifier or its literal value.
func name(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	case *ast.BasicLit:
		return e.Value
	}
	return ""
}
