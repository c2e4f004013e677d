package yamlfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/lexer"
	"github.com/goccy/go-yaml/parser"

	"github.com/quorate/quorate/node/api/textfile"
)

// Document is a YAML document that is within the limits.
type Document struct {
	Body ast.Node // nil if the document is empty
}

// Read is like [Parse], but accepts UTF-8 or UTF-16 and both LF and CRLF line endings.
func Read(b []byte) (Document, error) { return readUpTo(b, MaxBytes) }

func readUpTo(b []byte, limit int) (Document, error) {
	b, err := textfile.Read(b)
	if err != nil {
		return Document{}, err
	}
	return parseUpTo(bytes.ReplaceAll(b, []byte("\r\n"), []byte("\n")), limit)
}

// Parse parses b as one document, without converting its encoding or line endings.
func Parse(b []byte) (Document, error) { return parseUpTo(b, MaxBytes) }

func parseUpTo(b []byte, limit int) (d Document, err error) {
	defer explain(b, &err)
	if err := checkText(b, limit); err != nil {
		return d, err
	}
	tokens := lexer.Tokenize(string(b))
	if err := checkShape(tokens); err != nil {
		return d, err
	}
	f, err := parser.Parse(tokens, 0)
	if err != nil {
		return d, err
	}
	for _, doc := range f.Docs {
		switch {
		case doc.Body == nil || doc.Body.Type() == ast.DirectiveType:
		case d.Body != nil:
			return d, errorAt(doc.Body.GetToken(), "a second document begins: want one document")
		default:
			d.Body = doc.Body
		}
	}
	return d, checkExpansion(d.Body)
}

// Decode stores the document in v. An empty document leaves v unchanged.
func (d Document) Decode(v any) (err error) {
	defer explain(nil, &err)
	if d.Body == nil {
		return nil
	}
	return yaml.NodeToValue(d.Body, v)
}

// JSON converts the document to JSON.
func (d Document) JSON() ([]byte, error) {
	var v any
	if err := d.Decode(&v); err != nil {
		return nil, err
	}
	return json.Marshal(v)
}

// HasAliases reports whether the document uses an alias.
func (d Document) HasAliases() bool {
	return d.Body != nil && len(ast.Filter(ast.AliasType, d.Body)) > 0
}

// DecodeAccepted decodes text that has passed [Parse] or is stored in the cluster. It applies no limits, so
// that documents stored by earlier releases stay readable. If strict is true, unknown fields are errors. For
// an empty document, it returns io.EOF.
func DecodeAccepted(b []byte, v any, strict bool) (err error) {
	defer explain(b, &err)
	var options []yaml.DecodeOption
	if strict {
		options = append(options, yaml.Strict())
	}
	return yaml.NewDecoder(bytes.NewReader(b), options...).Decode(v)
}

// explain turns a panic or error from the YAML library into a short message. Call it with defer.
func explain(source []byte, err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("the YAML parser failed on this document; check its tags (!) and anchors (&): %v", p)
	}
	var e yaml.Error
	if !errors.As(*err, &e) || e.GetToken() == nil {
		return
	}
	at := e.GetToken().Position
	message := fmt.Sprintf("[%d:%d] %.300s", at.Line, at.Column, e.GetMessage())
	if lines := bytes.Split(source, []byte("\n")); len(source) > 0 && at.Line >= 1 && at.Line <= len(lines) {
		message += fmt.Sprintf("\n> %d | %.200s", at.Line, bytes.TrimSuffix(lines[at.Line-1], []byte("\r")))
	}
	*err = errors.New(strings.TrimSpace(message + "\n" + textfile.Unseen(source)))
}
