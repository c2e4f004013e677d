package yamlfile

import (
	"maps"

	"github.com/goccy/go-yaml/ast"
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
	d, err := Read(b)
	if err != nil {
		return nil, err
	}
	ast.Walk(asWritten(isAmbiguousNumber), d.Body)
	return d.JSON()
}

// asWritten replaces the scalars for which it returns true with their source text.
type asWritten func(ast.Node) bool

// Visit implements ast.Visitor.
func (w asWritten) Visit(n ast.Node) ast.Visitor {
	switch n := n.(type) {
	case *ast.MappingValueNode:
		n.Value = w.written(n.Value)
		if key, ok := w.written(n.Key).(ast.MapKeyNode); ok {
			n.Key = key
		}
	case *ast.SequenceNode:
		for i, x := range n.Values {
			n.Values[i] = w.written(x)
		}
	case *ast.AnchorNode:
		n.Value = w.written(n.Value)
	}
	return w
}

func (w asWritten) written(n ast.Node) ast.Node {
	if w(n) {
		return ast.String(n.GetToken())
	}
	return n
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
