package fastjson

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strings"
	"sync"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/problem"
)

// The three bytes "{}," decode to a struct of hundreds of bytes, so the size of a body does not bound its memory. Each
// route has its own limits, but can check them only after decoding. The lists of a body are therefore measured first,
// without allocating. The limits here are above those of every route.
const (
	maxListBytes = 16 << 20                    // of one decoded list or map
	minItemBytes = maxListBytes / maxListItems // what a smaller item counts as
	maxListItems = api.MaxHeld

	// All lists together may take maxListBytes, plus this many bytes for each byte of the body.
	bytesPerBodyByte = 8

	// A body with fewer commas and opening brackets is not measured.
	fewItems = 8 << 10
)

// Strict is [text.Decode] for input that a node receives. It first checks the lists.
func Strict(b []byte, into any) *api.Error {
	if e := CheckLists(b, into); e != nil {
		return e
	}
	return text.Decode(b, into)
}

// Lenient is like [Strict], but ignores unknown fields.
func Lenient(b []byte, into any) *api.Error {
	if e := CheckLists(b, into); e != nil {
		return e
	}
	return text.Take(b, into)
}

// CheckLists returns an error if the lists in b would take too much memory in a value of into's type. It leaves all
// other faults of b to the decoder.
func CheckLists(b []byte, into any) *api.Error {
	if len(b) < fewItems || bytes.Count(b, []byte{','})+bytes.Count(b, []byte{'['}) < fewItems {
		return nil
	}
	m := measurer{b: bytes.TrimPrefix(b, []byte(text.Mark)), left: maxListBytes + bytesPerBodyByte*len(b)}
	m.value(reflect.TypeOf(into), "the body", 0)
	return m.err
}

// measurer follows a type through JSON, which may be malformed.
type measurer struct {
	b    []byte
	i    int
	left int // bytes that further items may take
	err  *api.Error
}

// maxDepth is the deepest nesting that encoding/json decodes.
const maxDepth = 10_000

// value consumes a value. name is the field that holds it.
func (m *measurer) value(t reflect.Type, name string, depth int) {
	for t != nil && t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch opening := m.peek(); {
	case t == nil || t == rawType || depth > maxDepth:
		m.skip()
	case opening == '[' && t.Kind() == reflect.Slice, opening == '{' && t.Kind() == reflect.Map:
		m.items(t, name, depth)
	case opening == '{' && t.Kind() == reflect.Struct:
		for m.i++; m.more(); {
			field := fieldNamed(t, m.key())
			m.value(field.Type, field.Key, depth+1)
		}
	default:
		m.skip()
	}
}

// items consumes a list or a map.
func (m *measurer) items(t reflect.Type, name string, depth int) {
	item := t.Elem()
	if item.Kind() == reflect.Pointer {
		item = item.Elem()
	}
	size := max(int(item.Size()), minItemBytes)
	m.i++
	for count := 1; m.more(); count++ {
		m.left -= size
		if count*size > maxListBytes || m.left < 0 {
			m.err = problem.BatchTooLarge.Errorf("%s has too many items: %d or more", name, count)
			return
		}
		if t.Kind() == reflect.Map {
			m.key()
		}
		m.value(item, name, depth+1)
	}
}

// more consumes a separator or the end of a list or an object, and reports whether a member follows.
func (m *measurer) more() bool {
	if m.peek() == ',' {
		m.i++
	}
	next := m.peek()
	if next == ']' || next == '}' {
		m.i++
		return false
	}
	return m.err == nil && m.i < len(m.b)
}

// key consumes a member's name and its colon, and returns the name in quotes.
func (m *measurer) key() []byte {
	start := m.i
	m.skip()
	quoted := m.b[start:m.i]
	if m.peek() == ':' {
		m.i++
	}
	return quoted
}

// skip consumes a value, or else one byte.
func (m *measurer) skip() { m.i = min(max(skipValue(m.b, m.i), m.i+1), len(m.b)) }

// peek skips white space and returns the next byte, or 0 at the end.
func (m *measurer) peek() byte {
	m.i = skipSpace(m.b, m.i)
	if m.i == len(m.b) {
		return 0
	}
	return m.b[m.i]
}

var allFields sync.Map // of text.Fields, by type

// fieldNamed returns the field that encoding/json selects for a quoted name, or the zero Field.
func fieldNamed(t reflect.Type, quoted []byte) text.Field {
	fields, ok := allFields.Load(t)
	if !ok {
		fields, _ = allFields.LoadOrStore(t, text.Fields(t))
	}
	name := bytes.Trim(quoted, `"`)
	if bytes.IndexByte(name, '\\') >= 0 {
		var unescaped string
		_ = json.Unmarshal(quoted, &unescaped) // a malformed name selects no field
		name = []byte(unescaped)
	}
	list := fields.([]text.Field)
	for i := range list {
		if strings.EqualFold(list[i].Key, string(name)) {
			return list[i]
		}
	}
	return text.Field{}
}
