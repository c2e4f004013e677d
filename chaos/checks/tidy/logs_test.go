package tidy

import (
	"fmt"
	"go/ast"
	"go/token"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// records lists the slog methods that write a log record.
var records = []string{"Debug", "Info", "Warn", "Error", "Log", "LogAttrs", "DebugContext", "InfoContext", "WarnContext", "ErrorContext"}

// errorNames lists attribute keys that must not be used in place of "error".
var errorNames = []string{"err", "cause", "reason", "failure", "problem", "detail", "why"}

var (
	logger = regexp.MustCompile(`(?i)^(s?log|logger)$`)
	// L%d allows a layer taken from an error.
	layerName = regexp.MustCompile(`^L([1-7]|%d)$`)
	errorName = regexp.MustCompile(`^(e|err|[a-z]+Err)$`)
)

// logged checks that every log record has a layer, such as layer=L5, and that errors use the key
// "error", so that logs are searchable.
func logged(tr *tree) (found []finding) {
	for _, f := range tr.files {
		if f.test() || within(f.dir(), "chaos") || within(f.dir(), "bench") {
			continue
		}
		bad := func(n ast.Node, what string) {
			found = append(found, finding{text: fmt.Sprintf("%s:%d: %s", f.name, f.line(n.Pos()), what)})
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.CompositeLit: // attributes for a record that is logged elsewhere
				attributes(n.Elts, bad)
			case *ast.ValueSpec:
				for i, name := range n.Names {
					if name.Name == "layer" && i < len(n.Values) && !layerName.MatchString(literal(n.Values[i])) {
						bad(n, "log layer must be L1 to L7")
					}
				}
			case *ast.CallExpr:
				layer := attributes(n.Args, bad)
				s, ok := n.Fun.(*ast.SelectorExpr)
				if ok && !layer && n.Ellipsis == token.NoPos && slices.Contains(records, s.Sel.Name) && logger.MatchString(last(s.X)) {
					bad(n, "log record has no layer attribute")
				}
			}
			return true
		})
	}
	return found
}

// escaped checks that the CLI prints through say, which escapes terminal control characters.
func escaped(tr *tree) (found []finding) {
	for _, f := range tr.files {
		if f.test() || !within(f.dir(), "cmd") || strings.HasSuffix(f.name, "/print.go") {
			continue
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			if s, ok := n.(*ast.SelectorExpr); ok && last(s.X) == "fmt" && (strings.HasPrefix(s.Sel.Name, "Fprint") || strings.HasPrefix(s.Sel.Name, "Print")) {
				found = append(found, finding{text: fmt.Sprintf("%s:%d: fmt.%s does not escape control characters; use say", f.name, f.line(n.Pos()), s.Sel.Name)})
			}
			return true
		})
	}
	return found
}

// attributes checks log key-value pairs and reports whether they include a layer.
func attributes(list []ast.Expr, bad func(ast.Node, string)) (layer bool) {
	for i, e := range list {
		if call, ok := e.(*ast.CallExpr); ok && len(call.Args) == 2 && literal(call.Args[0]) == "layer" { // slog.String
			layer = true
		}
		if i+1 == len(list) {
			break
		}
		value := list[i+1]
		switch name := literal(e); {
		case name == "layer":
			layer = true
			if !layerName.MatchString(literal(value)) && last(value) != "layer" {
				bad(value, "log layer must be L1 to L7")
			}
		case slices.Contains(errorNames, name) && errorName.MatchString(last(value)):
			bad(value, fmt.Sprintf("log errors under the key error, not %s", name))
		}
	}
	return layer
}

// literal returns the value of a string literal or the format of a Sprintf call, and otherwise "".
func literal(e ast.Expr) string {
	if call, ok := e.(*ast.CallExpr); ok && last(call.Fun) == "Sprintf" {
		e = call.Args[0]
	}
	if b, ok := e.(*ast.BasicLit); ok && b.Kind == token.STRING {
		s, _ := strconv.Unquote(b.Value)
		return s
	}
	return ""
}

// last returns the final identifier of e: c for both a.b.c and a.b.c.Error().
func last(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	case *ast.CallExpr:
		if s, ok := e.Fun.(*ast.SelectorExpr); ok && s.Sel.Name == "Error" {
			return last(s.X)
		}
	}
	return ""
}
