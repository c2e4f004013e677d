package metering

import (
	"bytes"
	"encoding/json"
	"math"
	"strconv"
)

// Limits on what a scanner keeps.
const (
	maxTokenBytes = 256 // of a string or number; the rest is only counted
	maxKeyBytes   = 39  // a longer key matches nothing
	maxPath       = 16  // depth down to which keys are known
)

// visitor receives the parts of a JSON text.
type visitor interface {
	// open is called before the scanner enters an object or array, whose key is s.key.
	open(s *scanner, object bool)
	// close is called before the scanner leaves an object or array.
	close(s *scanner)
	// value is called for the string, number or literal s.token.
	value(s *scanner)
}

// key is the key of an object member. It is empty for an array element.
type key struct {
	size  uint8
	bytes [maxKeyBytes]byte
}

func (k *key) text() []byte     { return k.bytes[:k.size] }
func (k *key) is(s string) bool { return string(k.text()) == s }

// token is a string or a literal.
type token struct {
	raw      []byte // the first maxTokenBytes, without quotes and still escaped
	from, to int64  // offsets in the text, including quotes
	quoted   bool
	escapes  bool // raw has a backslash
}

// size returns the length of a string's escaped content.
func (t *token) size() uint64 { return uint64(max(t.to-t.from-2, 0)) }

func (t *token) is(s string) bool { return string(t.text()) == s }

// null reports whether the token is the literal null.
func (t *token) null() bool { return !t.quoted && t.is("null") }

// text returns the token without escapes.
func (t *token) text() []byte {
	if !t.escapes {
		return t.raw
	}
	return unescape(t.raw)
}

// unescape is separate so that text is inlined and does not allocate.
func unescape(raw []byte) []byte {
	var s string
	if json.Unmarshal([]byte(`"`+string(raw)+`"`), &s) != nil {
		return raw
	}
	return []byte(s)
}

// number returns the token times scale, if it is a number from 0 to limit. Some origins quote numbers.
func (t *token) number(scale, limit float64) (uint64, bool) {
	if len(t.raw) == 0 || t.raw[0] < '0' || t.raw[0] > '9' || len(t.raw) == maxTokenBytes {
		return 0, false
	}
	f, err := strconv.ParseFloat(string(t.raw), 64)
	if f *= scale; err != nil || f > limit {
		return 0, false
	}
	return uint64(math.Round(f)), true
}

type scanState uint8

const (
	between scanState = iota
	inString
	afterString // the next delimiter shows whether the string was a key
	inLiteral
)

// scanner is a push parser for JSON with constant memory. It does not validate, and accepts several
// values in a row. encoding/json would buffer each string whole, and grow the stacks of thousands of
// streaming goroutines.
type scanner struct {
	offset  int64 // of the next byte
	depth   int
	path    [maxPath]key // path[d-1] is the key of the container at depth d
	key     key          // of the current value
	keyFrom int64        // offset of that key
	token   token
	state   scanState
	escaped bool // the last byte was a backslash that starts an escape
}

// reset discards an unfinished value.
func (s *scanner) reset() { s.depth, s.key.size, s.state, s.escaped = 0, 0, between, false }

var noKey key

// keyAt returns the key of the enclosing container at a depth.
func (s *scanner) keyAt(depth int) *key {
	if depth < 1 || depth > min(s.depth, maxPath) {
		return &noKey
	}
	return &s.path[depth-1]
}

func (s *scanner) write(b []byte, v visitor) {
	for len(b) > 0 {
		n := 1
		if s.state == inString {
			n = s.readString(b)
		} else {
			s.readByte(b[0], v)
		}
		s.offset += int64(n)
		b = b[n:]
	}
}

// readString consumes b up to the end of the current string, and returns the number of bytes consumed.
func (s *scanner) readString(b []byte) int {
	at := 0
	if s.escaped {
		at, s.escaped = 1, false
	}
	for {
		end := len(b)
		if i := bytes.IndexByte(b[at:], '"'); i >= 0 {
			end = at + i
		}
		escaped := false
		for i := end - 1; i >= at && b[i] == '\\'; i-- {
			escaped = !escaped
		}
		if end < len(b) && escaped {
			at = end + 1
			continue
		}
		s.token.raw = append(s.token.raw, b[:min(end, maxTokenBytes-len(s.token.raw))]...)
		if end == len(b) {
			s.escaped = escaped
			return end
		}
		s.token.escapes = bytes.IndexByte(s.token.raw, '\\') >= 0
		s.state, s.token.to = afterString, s.offset+int64(end)+1
		return end + 1
	}
}

func (s *scanner) readByte(c byte, v visitor) {
	switch c {
	case ' ', '\t', '\r', '\n':
	case ':':
		if name := s.token.text(); s.state == afterString && len(name) <= maxKeyBytes {
			s.key.size = uint8(copy(s.key.bytes[:], name))
		} else {
			s.key = key{1, [maxKeyBytes]byte{'?'}}
		}
		s.keyFrom, s.state = s.token.from, between
	case ',':
		s.endValue(v)
	case '{', '[':
		s.state = between
		v.open(s, c == '{')
		if s.depth < maxPath {
			s.path[s.depth] = s.key
		}
		s.depth++
		s.key.size = 0
	case '}', ']':
		if s.endValue(v); s.depth > 0 {
			v.close(s)
			s.depth--
		}
	case '"':
		s.state, s.token = inString, token{raw: s.token.raw[:0], from: s.offset, quoted: true}
	default:
		if s.state != inLiteral {
			s.state, s.token = inLiteral, token{raw: s.token.raw[:0], from: s.offset}
		}
		if s.token.to = s.offset + 1; len(s.token.raw) < maxTokenBytes {
			s.token.raw = append(s.token.raw, c)
		}
	}
}

func (s *scanner) endValue(v visitor) {
	if s.state != between {
		v.value(s)
	}
	s.state, s.key.size = between, 0
}
