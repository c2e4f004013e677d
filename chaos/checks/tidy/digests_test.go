package tidy

import (
	"go/ast"
	"regexp"
	"testing"
)

var (
	hashes     = regexp.MustCompile(`\b(sha256\.(Sum256|New)|fnv\.New)`)
	quotesText = regexp.MustCompile(`\bfmt\.(Appendf|Fprintf)\([^"]*"[^"]*%[.\d]*q`)
)

// The output of %q changes with Go's Unicode tables, so a stored digest of it would no longer match after an upgrade.
func TestDigestsUseStableQuotes(t *testing.T) {
	for _, f := range load(t, root).files {
		if f.test() {
			continue
		}
		for _, decl := range f.ast.Decls {
			fn, ok := decl.(*ast.FuncDecl)
			if !ok {
				continue
			}
			source := f.source[f.fset.Position(fn.Pos()).Offset:f.fset.Position(fn.End()).Offset]
			if hashes.Match(source) && quotesText.Match(source) {
				t.Errorf("%s:%d: %s hashes quoted text; use stable.Appendf", f.name, f.line(fn.Pos()), fn.Name.Name)
			}
		}
	}
}
