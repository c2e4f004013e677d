package yamlfile

import (
	"encoding/json"
	"regexp"

	"github.com/goccy/go-yaml/ast"
)

// Item is a value in a document.
type Item struct {
	Line int
	JSON json.RawMessage
}

// leadingZero matches an integer that YAML 1.1 reads as octal and YAML 1.2 as decimal.
var leadingZero = regexp.MustCompile(`^[-+]?0[0-9_]+$`)

// Items returns the elements of a document that is a list, and otherwise the document itself, unless it is
// empty. It rejects the numbers that are ambiguous or that JSON cannot represent.
func (d Document) Items() ([]Item, error) {
	if d.Body == nil || d.Body.Type() == ast.NullType || d.Body.Type() == ast.CommentType {
		return nil, nil
	}
	for _, n := range ast.Filter(ast.IntegerType, d.Body) {
		if t := n.GetToken(); leadingZero.MatchString(t.Value) {
			return nil, errorAt(t, "%s could be read as octal; remove the leading zero, or put the value in quotes", t.Value)
		}
	}
	for _, kind := range []ast.NodeType{ast.InfinityType, ast.NanType} {
		if found := ast.Filter(kind, d.Body); len(found) > 0 {
			t := found[0].GetToken()
			return nil, errorAt(t, "%s is not a finite number; put it in quotes if it is text", t.Value)
		}
	}
	b, err := d.JSON()
	if err != nil {
		return nil, err
	}
	var elements []json.RawMessage
	list, ok := d.Body.(*ast.SequenceNode)
	if !ok || json.Unmarshal(b, &elements) != nil || len(elements) != len(list.Values) {
		return []Item{{d.Body.GetToken().Position.Line, b}}, nil
	}
	items := make([]Item, len(elements))
	for i, n := range list.Values {
		items[i] = Item{n.GetToken().Position.Line, elements[i]}
	}
	return items, nil
}
