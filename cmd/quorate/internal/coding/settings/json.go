package settings

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// value records the position of a JSON value in a document.
type value struct {
	start, end int
	kind       byte     // '{', '[', or 0 for a scalar
	keys       []string // object keys
	keyAt      []int
	members    []*value
	commas     []int // offsets of the commas after members
}

// hasTrailingComma reports whether a comma follows the last member.
func (v *value) hasTrailingComma() bool { return len(v.commas) == len(v.members) }

// member returns the index and value of key, or -1 and nil. For duplicate keys, the last one wins.
func (v *value) member(key string) (int, *value) {
	for i := len(v.keys) - 1; i >= 0; i-- {
		if v.keys[i] == key {
			return i, v.members[i]
		}
	}
	return -1, nil
}

// maxDepth limits JSON nesting. Real settings files are at most about ten levels deep.
const maxDepth = 100

var errInvalidJSON = errors.New("invalid JSON")

// parser reads JSON with comments and trailing commas.
type parser struct {
	text []byte
	at   int
}

// parse parses a whole document, which must be an object.
func parse(text []byte) (*value, error) {
	p := &parser{text: text}
	v, err := p.value(0)
	if err == nil {
		err = p.space()
	}
	if err == nil && (p.at < len(text) || v.kind != '{') {
		err = errInvalidJSON
	}
	if err != nil {
		return nil, fmt.Errorf("%w, line %d", err, 1+bytes.Count(text[:min(p.at, len(text))], []byte("\n")))
	}
	return v, nil
}

// space skips whitespace and comments.
func (p *parser) space() error {
	for p.at < len(p.text) {
		rest := p.text[p.at:]
		switch {
		case bytes.IndexByte([]byte(" \t\r\n"), rest[0]) >= 0:
			p.at++
		case bytes.HasPrefix(rest, []byte("//")):
			if n := bytes.IndexByte(rest, '\n'); n >= 0 {
				p.at += n
			} else {
				p.at = len(p.text)
			}
		case bytes.HasPrefix(rest, []byte("/*")):
			n := bytes.Index(rest[2:], []byte("*/"))
			if n < 0 {
				return errInvalidJSON
			}
			p.at += n + 4
		default:
			return nil
		}
	}
	return nil
}

// next skips whitespace and returns the next byte without consuming it.
func (p *parser) next() (byte, error) {
	if err := p.space(); err != nil {
		return 0, err
	}
	if p.at >= len(p.text) {
		return 0, errInvalidJSON
	}
	return p.text[p.at], nil
}

func (p *parser) value(depth int) (*value, error) {
	c, err := p.next()
	if err != nil || depth > maxDepth {
		return nil, errInvalidJSON
	}
	v := &value{start: p.at}
	if c == '{' || c == '[' {
		v.kind = c
		p.at++
		err = p.members(v, depth)
	} else {
		err = p.scalar(c)
	}
	v.end = p.at
	return v, err
}

// scalar skips a string, number or literal.
func (p *parser) scalar(c byte) error {
	end := p.at + 1
	if c == '"' {
		for end < len(p.text) && p.text[end] != '"' {
			if p.text[end] == '\\' {
				end++
			}
			end++
		}
		end++
	} else {
		for end < len(p.text) && !bytes.ContainsAny(p.text[end:end+1], " \t\r\n,]}/:") {
			end++
		}
	}
	if end > len(p.text) || !json.Valid(p.text[p.at:end]) {
		return errInvalidJSON
	}
	p.at = end
	return nil
}

// members parses an object or array after its opening bracket.
func (p *parser) members(v *value, depth int) error {
	for {
		c, err := p.next()
		if err != nil {
			return err
		}
		if c == v.kind+2 { // } or ]
			p.at++
			return nil
		}
		if len(v.commas) < len(v.members) {
			return errInvalidJSON
		}
		if v.kind == '{' {
			var key string
			at := p.at
			if c != '"' || p.scalar(c) != nil || json.Unmarshal(p.text[at:p.at], &key) != nil {
				return errInvalidJSON
			}
			if c, err = p.next(); err != nil || c != ':' {
				return errInvalidJSON
			}
			p.at++
			v.keys, v.keyAt = append(v.keys, key), append(v.keyAt, at)
		}
		m, err := p.value(depth + 1)
		if err != nil {
			return err
		}
		v.members = append(v.members, m)
		if c, err = p.next(); err != nil {
			return err
		}
		if c == ',' {
			v.commas = append(v.commas, p.at)
			p.at++
		}
	}
}

// Put sets the value at a key path to the JSON x. An empty document is treated as an empty object.
func Put(text []byte, path []string, x string) ([]byte, error) {
	return edit(text, path, true, x)
}

// Add appends the JSON x to the array at a key path.
func Add(text []byte, path []string, x string) ([]byte, error) {
	return edit(text, path, false, x)
}

func edit(text []byte, path []string, replace bool, x string) ([]byte, error) {
	if len(bytes.TrimSpace(text)) == 0 {
		text = []byte("{}\n")
	}
	at, err := parse(text)
	if err != nil {
		return nil, err
	}
	for len(path) > 0 {
		if at.kind != '{' {
			return nil, fmt.Errorf("cannot set %s: its parent is not an object", path[0])
		}
		_, m := at.member(path[0])
		if m == nil {
			break
		}
		at, path = m, path[1:]
	}
	if len(path) == 0 && replace {
		return splice(text, at.start, at.end, layout(x, indentAt(text, at.start), unit(text))), nil
	}
	if !replace {
		if len(path) > 0 {
			x = "[" + x + "]"
		} else if at.kind != '[' {
			return nil, errors.New("the existing value is not an array")
		}
	}
	for i := len(path) - 1; i >= 0; i-- {
		key, _ := json.Marshal(path[i]) //nolint:errchkjson // a string
		if x = string(key) + ": " + x; i > 0 {
			x = "{" + x + "}"
		}
	}
	return insert(text, at, x), nil
}

// insert appends a member to v. The member goes on its own line if the existing members are on separate lines.
func insert(text []byte, v *value, x string) []byte {
	outer, step := indentAt(text, v.start), unit(text)
	inner := outer + step
	if len(v.members) == 0 {
		return splice(text, v.start+1, v.end-1, "\n"+inner+layout(x, inner, step)+"\n"+outer)
	}
	first := v.members[0].start
	if v.kind == '{' {
		first = v.keyAt[0]
	}
	between := string(text[v.start+1 : first])
	last := v.members[len(v.members)-1].end
	if !strings.Contains(between, "\n") { // all on one line
		if !v.hasTrailingComma() {
			x = ", " + compact(x)
			return splice(text, last, last, x)
		}
		return splice(text, v.end-1, v.end-1, " "+compact(x))
	}
	inner = indentAt(text, first)
	end := v.end - 1 // insert after any comment on the last member
	for end > last && strings.ContainsRune(" \t\r\n", rune(text[end-1])) {
		end--
	}
	out := splice(text, end, end, "\n"+inner+layout(x, inner, step))
	if !v.hasTrailingComma() {
		out = splice(out, last, last, ",")
	}
	return out
}

// Drop removes the value at a key path, along with any parents that become empty. If the argument
// containing is not empty, Drop removes only a value or array elements that include that text.
func Drop(text []byte, path []string, containing string) ([]byte, error) {
	root, err := parse(text)
	if err != nil {
		return nil, err
	}
	ancestors, at := []*value{root}, root
	for _, key := range path {
		_, m := at.member(key)
		if m == nil {
			return text, nil
		}
		at = m
		ancestors = append(ancestors, at)
	}
	if containing != "" && at.kind != '[' && !bytes.Contains(text[at.start:at.end], []byte(containing)) {
		return text, nil
	}
	if containing != "" && at.kind == '[' {
		match := slices.IndexFunc(at.members, func(m *value) bool { return bytes.Contains(text[m.start:m.end], []byte(containing)) })
		if match < 0 {
			return text, nil
		}
		if len(at.members) > 1 {
			return Drop(cut(text, at, match), path, containing)
		}
	}
	for i := len(path) - 1; i >= 0; i-- {
		parent := ancestors[i]
		if at, _ := parent.member(path[i]); len(parent.members) > 1 || i == 0 {
			return cut(text, parent, at), nil
		}
	}
	return text, nil
}

// cut removes member i, the whitespace before it and one adjacent comma.
func cut(text []byte, v *value, i int) []byte {
	from, to := v.members[i].start, v.members[i].end
	if v.kind == '{' {
		from = v.keyAt[i]
	}
	for strings.ContainsRune(" \t\r\n", rune(text[from-1])) {
		from--
	}
	if i < len(v.commas) {
		to = v.commas[i] + 1
	}
	text = splice(text, from, to, "")
	if i > 0 && i == len(v.commas) {
		text = splice(text, v.commas[i-1], v.commas[i-1]+1, "")
	}
	return text
}

func splice(text []byte, from, to int, x string) []byte {
	return slices.Concat(text[:from], []byte(x), text[to:])
}

// indentAt returns the indentation of the line that contains offset at.
func indentAt(text []byte, at int) string {
	line := text[bytes.LastIndexByte(text[:at], '\n')+1 : at]
	return string(line[:len(line)-len(bytes.TrimLeft(line, " \t"))])
}

// unit returns the document's indentation step: the first indentation found, or two spaces.
func unit(text []byte) string {
	for line := range bytes.Lines(text) {
		if n := len(line) - len(bytes.TrimLeft(line, " \t")); n > 0 && n < 9 {
			return string(line[:n])
		}
	}
	return "  "
}

// layout indents a JSON value or a "key": value member.
func layout(x, indent, step string) string {
	key, x := split(x)
	var b bytes.Buffer
	if json.Indent(&b, []byte(x), indent, step) != nil {
		return key + x
	}
	return key + b.String()
}

func compact(x string) string {
	key, x := split(x)
	var b bytes.Buffer
	if json.Compact(&b, []byte(x)) != nil {
		return key + x
	}
	return key + b.String()
}

// split separates a member's key and colon from its value.
func split(x string) (key, rest string) {
	d := json.NewDecoder(strings.NewReader(x))
	if t, err := d.Token(); err == nil {
		if _, ok := t.(string); ok {
			if n := int(d.InputOffset()); strings.HasPrefix(x[n:], ": ") {
				return x[:n+2], x[n+2:]
			}
		}
	}
	return "", x
}
