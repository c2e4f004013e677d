package compliance

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"

	"github.com/quorate/quorate/node/internal/yamlfile"
)

// compared lists the fields whose values may be numbers or booleans. All other fields are strings.
var compared = map[string]bool{"exists": true, "equals": true, "in": true, "not_in": true, "greater_than": true, "less_than": true, "approvers": true,
	"value": true, "threshold_usd": true, "max_cost_usd": true, "required_approvers": true, "timeout_seconds": true,
	"enabled": true, "mandatory": true, "requires_on_prem": true, "legal_required": true}

// checkScalars compares a pack's unquoted scalars with their source text, because YAML changes some of them:
// 1.10 becomes 1.1, and 010 becomes 8. It restores the pack's version from the source. Any other changed
// value is an error, and the author must quote it.
func (p *Pack) checkScalars(body ast.Node) error {
	w := &scalarVisitor{pack: p, errs: new([]error)}
	ast.Walk(w, body)
	return errors.Join(*w.errs...)
}

// scalarVisitor visits the YAML nodes under one field.
type scalarVisitor struct {
	pack  *Pack
	field string
	errs  *[]error
}

// Visit implements ast.Visitor.
func (w *scalarVisitor) Visit(n ast.Node) ast.Visitor {
	switch n := n.(type) {
	case *ast.MappingValueNode:
		ast.Walk(&scalarVisitor{w.pack, strings.Trim(n.Key.String(), `"'`), w.errs}, n.Value) // skip the key
		return nil
	case *ast.IntegerNode:
		w.scalar(n.Token, n.Value)
	case *ast.FloatNode:
		w.scalar(n.Token, n.Value)
	case *ast.BoolNode:
		w.scalar(n.Token, n.Value)
	case *ast.StringNode:
		w.scalar(n.Token, n.Value)
	}
	return w
}

// octal matches numbers that only some YAML parsers read as octal.
var octal = regexp.MustCompile(`^[-+]?0[0-9_]+$`)

func (w *scalarVisitor) scalar(t *token.Token, value any) {
	bad := func(format string, args ...any) {
		*w.errs = append(*w.errs, fmt.Errorf("line %d: %s: "+format, append([]any{t.Position.Line, w.field}, args...)...))
	}
	quoted := t.Type == token.SingleQuoteType || t.Type == token.DoubleQuoteType
	switch read := fmt.Sprint(value); {
	case quoted:
	case compared[w.field]:
		if octal.MatchString(t.Value) {
			bad(`%s may be parsed as octal: remove the leading zero, or write "%s" for a string`, t.Value, t.Value)
		}
	case w.field == "version":
		w.pack.Version = t.Value
	case read != t.Value:
		bad(`%s is parsed as %s: write "%s"`, t.Value, read, t.Value)
	}
}

var operandPath = regexp.MustCompile(`\.(equals|in|not_in|greater_than|less_than|value)(\[[0-9]+\])?$`)

// restoreDigits decodes a pack again if YAML rounded an operand, or read it as a string because of its length.
func restoreDigits(text []byte, into any) error {
	doc, err := yamlfile.Parse(text)
	if err != nil || !doc.KeepDigits(operandPath) {
		return nil //nolint:nilerr // a stored pack may exceed the limits of Parse
	}
	return doc.Decode(into)
}
