package tidy

import (
	"fmt"
	"go/ast"
	"slices"
	"testing"
)

// catalogue lists the packages that may construct API errors: the error catalogue and the packages
// that cannot import it. Their tests check their codes against the catalogue.
var catalogue = []string{"node/internal/problem", "node/api", "node/client", "cmd/quorate"}

func TestErrorsComeFromTheCatalogue(t *testing.T) { report(t, coded(load(t, root))) }

// coded finds API errors constructed outside the catalogue, from which docs/reference/errors.md is generated.
func coded(tr *tree) (found []finding) {
	for _, f := range tr.files {
		if f.test() || slices.ContainsFunc(catalogue, func(c string) bool { return within(f.dir(), c) }) {
			continue
		}
		api := ""
		for _, spec := range f.ast.Imports {
			if p, ok := ours(spec); ok && p == "node/api" {
				if api = "api"; spec.Name != nil {
					api = spec.Name.Name
				}
			}
		}
		if api == "" {
			continue
		}
		of := func(e ast.Expr, name string) bool {
			s, ok := e.(*ast.SelectorExpr)
			return ok && s.Sel.Name == name && last(s.X) == api
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			e, ok := n.(ast.Expr)
			lit, made := n.(*ast.CompositeLit)
			if ok && of(e, "Errorf") || made && len(lit.Elts) > 0 && of(lit.Type, "Error") {
				found = append(found, finding{text: fmt.Sprintf("%s:%d: an error outside the catalogue: give it an entry in node/internal/problem", f.name, f.line(n.Pos()))})
			}
			return true
		})
	}
	return found
}
