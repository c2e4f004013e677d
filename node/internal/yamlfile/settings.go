package yamlfile

import (
	"encoding/json"
	"maps"
	"regexp"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"
)

// Settings parses a YAML mapping and keeps each scalar as its source text, so that 010 and 1.10 do not become
// 8 and 1.1. Keys without a value are omitted.
func Settings(b []byte) (map[string]any, error) {
	d, err := Read(b)
	if err != nil {
		return nil, err
	}
	ast.Walk(asWritten(isNumberOrBool), d.Body)
	values := map[string]any{}
	if err := d.Decode(&values); err != nil {
		return nil, err
	}
	maps.DeleteFunc(values, func(_ string, v any) bool { return v == nil })
	return values, nil
}

// Data converts a YAML document to JSON. It keeps a value as its source text if it is ambiguous as a
// number, like 007, or if JSON cannot represent it, like .inf.
func Data(b []byte) ([]byte, error) {
	d, err := readUpTo(b, maxDataBytes)
	if err != nil {
		return nil, err
	}
	ast.Walk(asWritten(isAmbiguousNumber), d.Body)
	return d.JSON()
}

var decimal = regexp.MustCompile(`^-?(0|[1-9][0-9]*)(\.[0-9]+)?$`)

// KeepDigits makes the unquoted numbers at matching paths decode as json.Number if they may not fit 64 bits. It
// reports whether it found any.
func (d Document) KeepDigits(paths *regexp.Regexp) (found bool) {
	const exactDigits = 15 // of a float64
	ast.Walk(replacer(func(n ast.Node) ast.Node {
		t := n.GetToken()
		plain := n.Type() == ast.FloatType || n.Type() == ast.StringType && t.Type == token.StringType
		if !plain || len(t.Value) <= exactDigits || !decimal.MatchString(t.Value) || !paths.MatchString(n.GetPath()) {
			return n
		}
		found = true
		return &ast.IntegerNode{BaseNode: &ast.BaseNode{}, Token: t, Value: json.Number(t.Value)}
	}), d.Body)
	return found
}

// replacer replaces each key and value with its result.
type replacer func(ast.Node) ast.Node

// Visit implements ast.Visitor.
func (w replacer) Visit(n ast.Node) ast.Visitor {
	switch n := n.(type) {
	case *ast.MappingValueNode:
		n.Value = w(n.Value)
		if key, ok := w(n.Key).(ast.MapKeyNode); ok {
			n.Key = key
		}
	case *ast.SequenceNode:
		for i, x := range n.Values {
			n.Values[i] = w(x)
		}
	case *ast.AnchorNode:
		n.Value = w(n.Value)
	}
	return w
}

// asWritten replaces the matching scalars with their source text.
func asWritten(matches func(ast.Node) bool) replacer {
	return func(n ast.Node) ast.Node {
		if matches(n) {
			return ast.String(n.GetToken())
		}
		return n
	}
}

func isNumberOrBool(n ast.Node) bool {
	switch n.(type) {
	case *ast.IntegerNode, *ast.FloatNode, *ast.BoolNode, *ast.InfinityNode, *ast.NanNode:
		return true
	}
	return false
}

func isAmbiguousNumber(n ast.Node) bool {
	switch n.(type) {
	case *ast.IntegerNode, *ast.FloatNode:
		return leadingZero.MatchString(n.GetToken().Value)
	case *ast.InfinityNode, *ast.NanNode:
		return true
	}
	return false
}
