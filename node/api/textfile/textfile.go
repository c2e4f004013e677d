package textfile

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"

	"github.com/quorate/quorate/node/api/text"
)

// Read decodes the contents of a text file to UTF-8.
func Read(b []byte) ([]byte, error) {
	b, err := io.ReadAll(NewReader(bytes.NewReader(b)))
	if err != nil {
		return nil, err
	}
	if f := text.UTF8(string(b)); f != nil {
		return nil, Locate(b, f, 1, 1)
	}
	return b, nil
}

// Locate returns an error that gives the line and byte column of f. b starts at the given line and
// column of its file. For invalid UTF-8, the error also suggests a fix.
func Locate(b []byte, f *text.Fault, line, column int) error {
	before := b[:min(f.At, len(b))]
	if n := bytes.Count(before, []byte("\n")); n > 0 {
		line, column = line+n, 1
	}
	column += len(before) - 1 - bytes.LastIndexByte(before, '\n')
	what := f.What
	if c, n := utf8.DecodeRune(b[min(f.At, len(b)):]); c == utf8.RuneError && n == 1 {
		if b[f.At] >= 0xa0 {
			what += fmt.Sprintf(" (in Latin-1 it is %c)", rune(b[f.At]))
		}
		what += ": save the file as UTF-8"
	}
	return fmt.Errorf("line %d, byte %d: %s", line, column, what)
}

// unseen lists invisible characters that parsers do not treat as white space.
const unseen = "\u00a0\u2007\u202f\u200b\ufeff"

// Unseen describes the first such invisible character in b, or returns "" if there is none. It
// helps explain parse errors in text copied from web pages.
func Unseen(b []byte) string {
	i := bytes.IndexAny(b, unseen)
	if i < 0 {
		return ""
	}
	c, _ := utf8.DecodeRune(b[i:])
	return Locate(b, &text.Fault{At: i, What: fmt.Sprintf("U+%04X looks like a space but is not one; replace it with a regular space", c)}, 1, 1).Error()
}

// NewReader returns a reader that converts r to UTF-8 and strips any byte-order mark. Input that is
// neither UTF-8 nor UTF-16 passes through unchanged.
func NewReader(r io.Reader) io.Reader { return &reader{in: bufio.NewReader(r)} }

// reader detects the encoding on the first Read, so that NewReader does not block on a terminal.
type reader struct {
	in  *bufio.Reader
	out io.Reader
}

// Read implements io.Reader.
func (r *reader) Read(p []byte) (int, error) {
	if r.out == nil {
		r.out = r.in
		if d := decoder(r.in); d != nil {
			r.out = d.Reader(r.in)
		}
	}
	return r.out.Read(p)
}

// decoder returns a decoder if the input is UTF-16, and nil otherwise. JSON and YAML start with
// ASCII, which has a zero in every other byte in UTF-16.
func decoder(in *bufio.Reader) *encoding.Decoder {
	first, _ := in.Peek(1) // the next Read reports any error
	if len(first) == 0 {
		return nil
	}
	if c := first[0]; c != 0xef && c != 0xfe && c != 0xff && c != 0 && c >= 0x80 {
		return nil
	}
	b, _ := in.Peek(2)
	switch {
	case len(b) < 2:
	case b[0] == 0xff && b[1] == 0xfe, b[0] != 0 && b[1] == 0:
		return unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewDecoder()
	case b[0] == 0xfe && b[1] == 0xff, b[0] == 0 && b[1] != 0:
		return unicode.UTF16(unicode.BigEndian, unicode.UseBOM).NewDecoder()
	case b[0] == text.Mark[0] && b[1] == text.Mark[1]:
		if b, _ = in.Peek(len(text.Mark)); string(b) == text.Mark {
			_, _ = in.Discard(len(b)) // cannot fail after Peek
		}
	}
	return nil
}
