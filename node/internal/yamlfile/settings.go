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
	ast.Walk(asWritten{}, d.Body)
	values := map[string]any{}
	if err := d.Decode(&values); err != nil {
		return nil, err
	}
	maps.DeleteFunc(values, func(_ string, v any) bool { return v == nil })
	return values, nil
}

// asWritten replaces numbers and booleans with their source text.
type asWritten struct{}

// Visit implements ast.Visitor.
func (w asWritten) Visit(n ast.Node) ast.Visitor {
	switch n := n.(type) {
	case *ast.MappingValueNode:
		n.Value = written(n.Value)
		if key, ok := written(n.Key).(ast.MapKeyNode); ok {
			n.Key = key
		}
	case *ast.SequenceNode:
		for i, x := range n.Values {
			n.Values[i] = written(x)
		}
	case *ast.AnchorNode:
		n.Value = written(n.Value)
	}
	return w
}

func written(n ast.Node) ast.Node {
	switch n.(type) {
	case *ast.IntegerNode, *ast.FloatNode, *ast.BoolNode, *ast.InfinityNode, *ast.NanNode:
		return ast.String(n.GetToken())
	}
	return n
}
