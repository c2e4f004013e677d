package yamlfile

import (
	"fmt"
	"slices"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"
)

// MaxBytes is the size limit of a YAML document.
const MaxBytes = 256 << 10

const (
	maxDataBytes     = 2 << 20 // replaces MaxBytes for [Data], which reads only local files
	maxDepth         = 128
	maxExpandedBytes = 8 << 20 // size of a document with its aliases expanded
	valueBytes       = 16      // overhead counted for each value, in addition to its text

	// The parser's time or memory grows quadratically with each of these quantities.
	maxBlankLines  = 128      // consecutive blank lines
	maxRun         = 1024     // tabs within one stretch of white space, or consecutive < characters
	maxKeys        = 4096     // keys in one block mapping
	maxEmptyValues = 8192     // keys and list items without a value
	maxMarkers     = 16       // document markers (--- and ...)
	maxPathBytes   = 32 << 20 // sum over all tokens of the length of the token's key path
)

func errorAt(t *token.Token, format string, args ...any) error {
	return fmt.Errorf("line %d: %s", t.Position.Line, fmt.Sprintf(format, args...))
}

func tooDeep(t *token.Token) error {
	return errorAt(t, "nested more than %d levels deep", maxDepth)
}

// checkText applies the limits that protect the tokenizer.
func checkText(b []byte, limit int) error {
	if len(b) > limit {
		return fmt.Errorf("the YAML document has %d bytes, at most %d are allowed", len(b), limit)
	}
	line, breaks, run := 1, 0, 0
	for i, c := range b {
		switch {
		case c == ' ', c == '\n' && i > 0 && b[i-1] == '\r':
		case c == '\n', c == '\r':
			line, breaks, run = line+1, breaks+1, 0
		case c == '\t', c == '<':
			run++
		default:
			breaks, run = 0, 0
		}
		if breaks > maxBlankLines+1 {
			return fmt.Errorf("line %d: more than %d blank lines in a row", line, maxBlankLines)
		}
		if run > maxRun {
			return fmt.Errorf("line %d: more than %d of %q in a row", line, maxRun, c)
		}
	}
	return nil
}

// level is an open collection, or the current entry of one.
type level struct {
	kind   token.Type
	column int
	path   int // total length of the keys from the root to this level
	keys   int
}

func (l *level) flow() bool {
	return l.kind == token.SequenceStartType || l.kind == token.MappingStartType
}

// shape estimates the parser's work from tokens. Where the parser accepts malformed
// indentation, the estimate errs on the side of more nesting.
type shape struct {
	open                  []level // open[0] is the document
	previous              *token.Token
	start                 *token.Token // the first token of the current key or value
	before                token.Type   // type of the token that precedes the start field's token
	text                  int          // bytes of text since the start field's token
	paths, empty, markers int
}

func checkShape(tokens token.Tokens) error {
	s := shape{open: []level{{kind: token.SequenceStartType}}, previous: &token.Token{Position: &token.Position{}}}
	for _, t := range tokens {
		if t.Type == token.CommentType {
			continue
		}
		s.add(t)
		s.previous = t
		switch s.paths += s.top().path; {
		case len(s.open)-1 > maxDepth:
			return tooDeep(t)
		case s.top().keys > maxKeys:
			return errorAt(t, "a mapping has more than %d keys", maxKeys)
		case s.empty > maxEmptyValues:
			return errorAt(t, "more than %d keys or list items have no value", maxEmptyValues)
		case s.markers > maxMarkers:
			return errorAt(t, "more than %d document markers: want one document", maxMarkers)
		case s.paths > maxPathBytes:
			return errorAt(t, "too many values below long or deeply nested keys; shorten the keys")
		}
	}
	return nil
}

func (s *shape) top() *level { return &s.open[len(s.open)-1] }

func (s *shape) pop() level {
	l := *s.top()
	s.open = s.open[:len(s.open)-1]
	return l
}

func (s *shape) push(l level) {
	l.path += s.top().path + len("[0]")
	s.open = append(s.open, l)
}

func (s *shape) add(t *token.Token) {
	if s.start == nil || t.Position.Line != s.previous.Position.Line && t.Type != token.MappingValueType {
		s.start, s.before, s.text = t, s.previous.Type, 0
		if p := s.previous.Prev; p != nil && p.Type == token.AnchorType {
			s.before = token.AnchorType
		}
	}
	switch t.Type {
	case token.SequenceStartType, token.MappingStartType:
		s.push(level{kind: t.Type})
	case token.CollectEntryType, token.SequenceEndType, token.MappingEndType:
		if s.top().kind == token.MappingStartType || s.previous.Type == token.MappingValueType {
			s.empty++
		}
		for !s.top().flow() {
			s.pop()
		}
		if t.Type != token.CollectEntryType && len(s.open) > 1 {
			s.pop()
		}
	case token.SequenceEntryType:
		s.entry(level{kind: t.Type, column: t.Position.Column})
	case token.MappingValueType, token.MappingKeyType:
		s.entry(level{kind: t.Type, column: s.start.Position.Column, path: s.text, keys: 1})
	case token.DocumentHeaderType, token.DocumentEndType:
		s.markers++
	default:
		if s.text += len(t.Value); s.top().kind == token.MappingKeyType {
			s.top().path += len(t.Value)
		}
		return
	}
	s.start = nil
}

// entry opens a mapping entry or list item. It first closes the open entries that cannot contain the new one.
func (s *shape) entry(l level) {
	item := l.kind == token.SequenceEntryType
	// The parser nests whatever follows a tag or anchor as its value. It also nests a key after a bare dash.
	nested := s.before == token.TagType || s.before == token.AnchorType ||
		s.before == token.SequenceEntryType && !item && s.top().column == l.column
	if nested && s.top().column >= l.column { // the entry may be a sibling instead, so count the keys for that case too
		l.keys += s.top().keys
	}
	depth := len(s.open)
	for !nested && !s.top().flow() && s.top().column >= l.column {
		sibling := s.top().column == l.column && (s.top().kind == token.SequenceEntryType) == item
		if item && !sibling && s.top().column == l.column {
			break // a list may be indented like its key
		}
		if closed := s.pop(); sibling {
			if l.keys += closed.keys; closed.kind == token.MappingKeyType && l.kind == token.MappingValueType {
				l.path += closed.path - s.top().path
			}
			break
		}
	}
	if len(s.open) < depth && (s.before == token.MappingValueType || s.before == token.SequenceEntryType) {
		s.empty++
	}
	s.push(l)
}

// expansion walks a document with its aliases expanded, until a limit is reached.
type expansion struct {
	anchors map[string][]ast.Node // the values of each name, in order
	bytes   int
	err     error
}

func checkExpansion(body ast.Node) error {
	if body == nil {
		return nil
	}
	e := &expansion{anchors: map[string][]ast.Node{}}
	for _, n := range ast.Filter(ast.AnchorType, body) {
		a := n.(*ast.AnchorNode)
		name := a.Name.GetToken().Value
		e.anchors[name] = append(e.anchors[name], a.Value)
	}
	ast.Walk(visitor{expansion: e}, body)
	return e.err
}

type visitor struct {
	*expansion
	depth int
	alias *token.Token // the outermost alias that is being expanded
}

// Visit implements ast.Visitor.
func (v visitor) Visit(n ast.Node) ast.Visitor {
	if n == nil || v.err != nil {
		return nil
	}
	t := n.GetToken()
	v.bytes += valueBytes + len(t.Value)
	switch n.(type) {
	case *ast.MappingNode, *ast.SequenceNode, *ast.AliasNode, *ast.TagNode:
		v.depth++
	}
	switch {
	case v.bytes > maxExpandedBytes && v.alias != nil:
		v.err = errorAt(v.alias, "aliases (*name) expand the document to more than %d bytes; use fewer of them", maxExpandedBytes)
	case v.depth > maxDepth && v.alias != nil:
		v.err = errorAt(v.alias, "aliases (*name) refer to themselves, or nest more than %d levels deep", maxDepth)
	case v.depth > maxDepth:
		v.err = tooDeep(t)
	}
	a, ok := n.(*ast.AliasNode)
	if !ok {
		return v
	}
	if v.alias == nil {
		v.alias = t
	}
	// If an anchor is defined twice, the target type decides which value the decoder uses, so count both.
	for _, name := range slices.Compact([]string{a.Value.GetToken().Value, a.Value.String()}) {
		for _, value := range v.anchors[name] {
			ast.Walk(v, value)
		}
	}
	return nil
}
