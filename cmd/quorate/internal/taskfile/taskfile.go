// Package taskfile reads the JSON files of quorate submit --file and quorate eval, one object at a time,
// and the text files of quorate submit --lines.
package taskfile

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/api/textfile"
)

// maxTaskBytes limits the JSON text of one task. It allows for a 4 MiB input, a 4 MiB context and 8 MiB of
// whitespace.
const maxTaskBytes = 16 << 20

// Reader reads tasks from JSON Lines, concatenated JSON objects or JSON arrays. It holds one task
// in memory at a time.
type Reader struct {
	in       *bufio.Reader
	defaults []byte // JSON defaults for each task, or nil
	last     byte   // last byte read; line and column give its 1-based position
	line     int
	column   int
	array    int  // line where the current array began, or 0
	comma    bool // the array needs a comma before the next element
	more     bool // the array needs an element after a comma
	buf      []byte
}

// NewReader returns a Reader that applies defaults, a JSON object or nil, to each task.
func NewReader(in io.Reader, defaults []byte) *Reader {
	return &Reader{in: bufio.NewReaderSize(textfile.NewReader(in), 64<<10), defaults: defaults, line: 1}
}

// Next returns the next task and its starting line, or io.EOF after the last task. Syntax errors
// include the line number.
func (f *Reader) Next() (s api.TaskSpec, line int, err error) {
	line, err = f.Decode(&s)
	return s, line, err
}

// Decode is like [Reader.Next], but decodes into a value of any type.
func (f *Reader) Decode(v any) (line int, err error) {
	for {
		if err := f.skip(); err != nil {
			return f.line, err
		}
		switch c := f.last; {
		case c == '{' && !f.comma:
			f.comma, f.more = f.array != 0, false
			return f.task(v)
		case c == '[' && f.array == 0:
			f.array = f.line
		case c == ']' && f.array != 0 && !f.more:
			f.array, f.comma = 0, false
		case c == ',' && f.comma:
			f.comma, f.more = false, true
		case c == ',' && f.array == 0:
			return f.line, f.wrong("unexpected comma between tasks: remove it, or put the tasks in an array")
		case f.comma:
			return f.line, f.wrong("unexpected %q: want a comma or the end of the array", c)
		default:
			rest, _ := f.in.Peek(min(f.in.Buffered(), 80))
			word, _, _ := strings.Cut(string(c)+string(rest), "\n")
			return f.line, f.wrong(`unexpected %s: want a task object such as {"action":"vet","target":"go"}; to make a task of each line of text, use submit --lines`, text.Excerpt([]byte(word)))
		}
	}
}

func (f *Reader) wrong(format string, args ...any) error {
	return fmt.Errorf("line %d, byte %d: %s", f.line, f.column, fmt.Sprintf(format, args...))
}

func (f *Reader) read() error {
	if f.last == '\n' {
		f.line, f.column = f.line+1, 0
	}
	f.column++
	var err error
	f.last, err = f.in.ReadByte()
	return err
}

// skip advances past whitespace and byte-order marks, which appear mid-stream in concatenated
// files.
func (f *Reader) skip() error {
	for {
		err := f.read()
		switch {
		case errors.Is(err, io.EOF) && f.array != 0:
			return f.wrong("the array that begins on line %d is not closed", f.array)
		case err != nil:
			return err
		case f.last == text.Mark[0]:
			if b, _ := f.in.Peek(2); string(b) != text.Mark[1:] {
				return nil
			}
			_, _ = f.in.Discard(2) // cannot fail after Peek
		case f.last != ' ' && f.last != '\t' && f.last != '\r' && f.last != '\n':
			return nil
		}
	}
}

// task decodes an object whose opening brace was already read.
func (f *Reader) task(v any) (line int, err error) {
	line, column := f.line, f.column
	if err := f.object(); err != nil {
		return line, err
	}
	if f.defaults != nil {
		if err := json.Unmarshal(f.defaults, v); err != nil {
			return line, err
		}
	}
	e := text.Decode(f.buf, v)
	if e == nil {
		return line, nil
	}
	switch fault := text.JSON(f.buf); {
	case fault == nil:
		return line, fmt.Errorf("line %d: %w", line, PlainError(e))
	case fault.At == len(f.buf):
		return line, fmt.Errorf("line %d: the task object is not closed", line)
	default:
		return line, textfile.Locate(f.buf, fault, line, column)
	}
}

// PlainError returns e's detail and hint without the layer and code, for errors in user input.
func PlainError(e *api.Error) error {
	if e.Hint == "" {
		return errors.New(e.Detail)
	}
	return fmt.Errorf("%s (%s)", e.Detail, e.Hint)
}

// object copies an object into buf, up to its closing brace or an unterminated string.
func (f *Reader) object() error {
	line := f.line
	f.buf = append(f.buf[:0], '{')
	quoted, escaped := false, false
	for depth := 1; depth > 0; {
		if len(f.buf) == maxTaskBytes {
			return fmt.Errorf("line %d: task exceeds %d bytes", line, maxTaskBytes)
		}
		if err := f.read(); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		f.buf = append(f.buf, f.last)
		switch c := f.last; {
		case quoted && c == '\n':
			depth = 0 // a JSON string cannot span lines
		case escaped:
			escaped = false
		case quoted:
			escaped, quoted = c == '\\', c != '"'
		case c == '"':
			quoted = true
		case c == '{', c == '[':
			depth++
		case c == '}', c == ']':
			depth--
		}
	}
	return nil
}
