package text

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math/bits"
	"unicode/utf8"
)

// MaxDepth is the maximum nesting depth of a value. encoding/json allows 10,000 levels; the
// difference leaves space for the responses that wrap the value.
const MaxDepth = 9_900

// Fault describes an error in a text and its position.
type Fault struct {
	At   int // zero-based byte offset
	What string
}

// Error implements error.
func (f *Fault) Error() string { return fmt.Sprintf("byte %d: %s", f.At+1, f.What) }

// JSON returns nil if b is one UTF-8 JSON value at most [MaxDepth] deep, and the first fault
// otherwise. It accepts the same grammar as json.Valid, but also checks UTF-8 and scans strings
// eight bytes at a time.
func JSON(b []byte) *Fault {
	s := scan{b: b}
	s.space()
	whole := s.value(0)
	if whole {
		s.space()
		whole = s.i == len(b)
	}
	if whole {
		return nil
	}
	return s.fault()
}

// scan is a JSON scanner positioned at b[i].
type scan struct {
	b    []byte
	i    int
	want string // description of the token expected at i
}

// fault describes why the scan stopped. An encoding error anywhere in b takes precedence.
func (s *scan) fault() *Fault {
	if f := encoding(s.b); f != nil {
		return f
	}
	switch {
	case s.want == tooDeep:
		return &Fault{s.i, tooDeep}
	case len(bytes.TrimSpace(s.b)) == 0:
		return &Fault{0, "it is empty"}
	case s.i >= len(s.b):
		return &Fault{len(s.b), "it is truncated"}
	case s.want == "":
		return &Fault{s.i, "unexpected data after the value: " + Excerpt(s.b[s.i:])}
	}
	c, _ := utf8.DecodeRune(s.b[s.i:])
	return &Fault{s.i, fmt.Sprintf("found %q, expected %s", c, s.want)}
}

// encoding returns a fault if b is not UTF-8 or starts with a byte-order mark.
func encoding(b []byte) *Fault {
	switch {
	case bytes.HasPrefix(b, []byte("\xff\xfe")), bytes.HasPrefix(b, []byte("\xfe\xff")), len(b) > 1 && b[0]^b[1] != 0 && (b[0] == 0 || b[1] == 0):
		return &Fault{0, "this is UTF-16, want UTF-8"}
	case bytes.HasPrefix(b, []byte(Mark)):
		return &Fault{0, "unexpected byte-order mark"}
	}
	return invalid(b)
}

// Mark is the byte-order mark that some programs write at the start of UTF-8 text.
const Mark = "\uFEFF"

// UTF8 returns a fault for the first invalid UTF-8 byte in s, or nil.
func UTF8(s string) *Fault {
	if utf8.ValidString(s) {
		return nil
	}
	return invalid(s)
}

// invalid returns a fault for the first invalid UTF-8 byte in b, or nil.
func invalid[T []byte | string](b T) *Fault {
	for i, c := range string(b) {
		if c == utf8.RuneError && (len(b)-i < 3 || string(b[i:i+3]) != "\uFFFD") {
			return &Fault{i, fmt.Sprintf("0x%02x is not UTF-8", b[i])}
		}
	}
	return nil
}

// Within makes the stored JSON b safe to embed in a response. It replaces unpaired surrogates with
// U+FFFD, and encodes a value deeper than [MaxDepth], which earlier releases accepted, as a string.
// In the common case it only inspects escapes and counts brackets.
func Within(b []byte) []byte {
	b = replaceLoneSurrogates(b)
	if len(b) <= 2*MaxDepth || bytes.Count(b, []byte("["))+bytes.Count(b, []byte("{")) <= MaxDepth || JSON(b) == nil {
		return b
	}
	out, err := json.Marshal(string(b))
	if err != nil {
		return nil // a string always marshals
	}
	return out
}

// tooDeep is the value of scan.want when the depth limit is reached.
const tooDeep = "nested too deep"

func (s *scan) missing(what string) bool {
	s.want = what
	return false
}

// peek returns the next byte, or 0 at the end. Valid JSON contains no zero bytes.
func (s *scan) peek() byte {
	if s.i < len(s.b) {
		return s.b[s.i]
	}
	return 0
}

// take consumes c if it is the next byte.
func (s *scan) take(c byte) bool {
	if s.peek() != c {
		return false
	}
	s.i++
	return true
}

func (s *scan) space() {
	for s.i < len(s.b) && s.b[s.i] <= ' ' && (s.b[s.i] == ' ' || s.b[s.i] == '\n' || s.b[s.i] == '\r' || s.b[s.i] == '\t') {
		s.i++
	}
}

func (s *scan) value(depth int) bool {
	switch c := s.peek(); c {
	case '"':
		s.i++
		return s.text()
	case '{', '[':
		if depth == MaxDepth {
			return s.missing(tooDeep)
		}
		s.i++
		return s.list(depth+1, c == '{')
	case 't':
		return s.word("true")
	case 'f':
		return s.word("false")
	case 'n':
		return s.word("null")
	}
	return s.number()
}

func (s *scan) word(w string) bool {
	if len(s.b)-s.i < len(w) || string(s.b[s.i:s.i+len(w)]) != w {
		return s.missing("a value")
	}
	s.i += len(w)
	return true
}

// list scans the rest of an array or, if names is true, an object.
func (s *scan) list(depth int, names bool) bool {
	end := byte(']')
	if names {
		end = '}'
	}
	s.space()
	if s.take(end) {
		return true
	}
	for {
		if names {
			if !s.take('"') {
				return s.missing("a quoted field name")
			}
			if !s.text() {
				return false
			}
			if s.space(); !s.take(':') {
				return s.missing("a colon")
			}
			s.space()
		}
		if !s.value(depth) {
			return false
		}
		s.space()
		if s.take(end) {
			return true
		}
		if !s.take(',') {
			return s.missing("a comma or the end of the list")
		}
		s.space()
	}
}

// text scans a string after its opening quote.
func (s *scan) text() bool {
	for {
		s.i += plain(s.b[s.i:])
		switch c := s.peek(); {
		case c == '"':
			s.i++
			return true
		case c >= 0x80:
			for s.peek() >= 0x80 { // non-ASCII characters usually come in runs
				n := character(s.b[s.i:])
				if n == 0 {
					return false
				}
				s.i += n
			}
			continue
		case c != '\\': // a control character, or the end
			return s.missing("the rest of a string (escape a newline as \\n and a tab as \\t)")
		}
		s.i++
		switch s.peek() {
		case '"', '\\', '/', 'b', 'f', 'n', 'r', 't':
			s.i++
		case 'u':
			s.i++
			for range 4 {
				if !hexDigit(s.peek()) {
					return s.missing("four hexadecimal digits")
				}
				s.i++
			}
		default:
			return s.missing("an escape such as \\n (escape a backslash as \\\\)")
		}
	}
}

func hexDigit(c byte) bool {
	return c >= '0' && c <= '9' || c >= 'a' && c <= 'f' || c >= 'A' && c <= 'F'
}

// Masks for the lowest and highest bit of every byte in a word.
const (
	lows  = 0x0101010101010101
	highs = 0x8080808080808080
)

// plain returns the length of the ASCII prefix of b that has no quote, backslash or control
// character.
func plain(b []byte) int {
	i := 0
	for ; len(b)-i >= 8; i += 8 {
		w := binary.LittleEndian.Uint64(b[i:])
		quote, slash := w^'"'*lows, w^'\\'*lows
		// Set the high bit of each byte that is a quote, a backslash, a control character or
		// non-ASCII. A borrow can set other bits, but only above a true match.
		if found := ((quote-lows)&^quote | (slash-lows)&^slash | (w - ' '*lows) | w) & highs; found != 0 {
			return i + bits.TrailingZeros64(found)/8
		}
	}
	for i < len(b) && b[i]-' ' < 0x80-' ' && b[i] != '"' && b[i] != '\\' {
		i++
	}
	return i
}

// character returns the length of the first character in b, or 0 if it is invalid UTF-8.
func character(b []byte) int {
	switch c := b[0]; {
	case c < 0x80:
		return 1
	case c >= 0xc2 && c < 0xe0 && len(b) > 1 && b[1]&0xc0 == 0x80:
		return 2
	case c > 0xe0 && c < 0xf0 && c != 0xed && len(b) > 2 && b[1]&0xc0 == 0x80 && b[2]&0xc0 == 0x80:
		return 3
	}
	if _, n := utf8.DecodeRune(b); n > 1 {
		return n
	}
	return 0
}

func (s *scan) digits() bool {
	from := s.i
	for s.i < len(s.b) && s.b[s.i] >= '0' && s.b[s.i] <= '9' {
		s.i++
	}
	return s.i > from || s.missing("a digit")
}

func (s *scan) number() bool {
	from := s.i
	s.take('-')
	if !s.take('0') && !s.digits() {
		if s.i == from {
			s.want = "a value"
		}
		return false
	}
	if s.take('.') && !s.digits() {
		return false
	}
	if s.take('e') || s.take('E') {
		if !s.take('+') {
			s.take('-')
		}
		return s.digits()
	}
	return true
}
