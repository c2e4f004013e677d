package driver

import (
	"encoding/json"
	"errors"
	"unicode/utf8"
)

// Limits of a line of JSON. A long string loses its middle, so that a line with a whole file in it
// can still be read. A line that is too long even then is dropped.
const (
	maxStreamLine = 8 << 20
	stringHead    = 8 << 10
	stringTail    = 8 * MaxMessage // an escaped byte takes up to six
)

// jsonLines is a writer that splits its input into lines, in bounded memory.
type jsonLines struct {
	line func([]byte) // must not keep its argument

	buf      []byte
	dropped  bool
	inString bool
	escape   int // remaining bytes of an escape sequence; -1 after the backslash
	// Positions in buf: the string's start, and the character boundaries between which it is cut.
	start, head, tail int
}

func (l *jsonLines) Write(b []byte) (int, error) {
	for _, c := range b {
		switch {
		case c == '\n':
			l.flush()
		case len(l.buf) >= maxStreamLine:
			l.dropped = true
		default:
			l.add(c)
		}
	}
	return len(b), nil
}

func (l *jsonLines) add(c byte) {
	switch {
	case !l.inString:
		if c == '"' {
			l.inString, l.start, l.head, l.tail = true, len(l.buf), 0, 0
		}
	case l.escape < 0 && c == 'u':
		l.escape = 4
	case l.escape != 0:
		l.escape = max(l.escape-1, 0)
	case c == '"':
		l.inString = false
	default:
		if utf8.RuneStart(c) {
			l.shorten()
		}
		if c == '\\' {
			l.escape = -1
		}
	}
	l.buf = append(l.buf, c)
}

// shorten is called between two characters of a string.
func (l *jsonLines) shorten() {
	switch n := len(l.buf); {
	case l.head == 0 && n-l.start >= stringHead:
		l.head = n
	case l.head != 0 && l.tail == 0 && n-l.head >= stringTail:
		l.tail = n
	case l.tail != 0 && n-l.tail >= stringTail:
		l.buf = append(append(l.buf[:l.head], "…"...), l.buf[l.tail:]...)
		l.tail = len(l.buf)
	}
}

// flush delivers the unfinished line.
func (l *jsonLines) flush() {
	if len(l.buf) > 0 && !l.dropped {
		l.line(l.buf)
	}
	*l = jsonLines{line: l.line, buf: l.buf[:0]}
}

// decodeLine reports whether a line is JSON. A field of an unexpected type stays zero.
func decodeLine(line []byte, into any) bool {
	err := json.Unmarshal(line, into)
	_, mistyped := errors.AsType[*json.UnmarshalTypeError](err)
	return err == nil || mistyped
}
