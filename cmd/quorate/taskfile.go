package main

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

// maxTaskBytes bounds the text of one task in a file: input and context of the
// largest size, 4 MiB each, and as much white space.
const maxTaskBytes = 16 << 20

// taskFile reads tasks as programs write them: one a line, several lines each, or
// in arrays. It has one in memory at a time.
type taskFile struct {
	in       *bufio.Reader
	defaults []byte // JSON that each task begins with; nil: none
	last     byte   // what was read last, and its place, from 1
	line     int
	column   int
	array    int  // the line where the array began that is being read; 0: none
	comma    bool // it has an element, and no comma behind it
	more     bool // it has a comma, and no element behind it
	buf      []byte
}

func readTasks(in io.Reader, defaults []byte) *taskFile {
	return &taskFile{in: bufio.NewReaderSize(textfile.NewReader(in), 64<<10), defaults: defaults, line: 1}
}

// next is a task and the line where it begins; io.EOF behind the last. Any other
// error names a line.
func (f *taskFile) next() (s api.TaskSpec, line int, err error) {
	line, err = f.decode(&s)
	return s, line, err
}

// decode is next for any type of object.
func (f *taskFile) decode(v any) (line int, err error) {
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
			return f.line, f.wrong("a comma between tasks: leave it out, or put them into an array")
		case f.comma:
			return f.line, f.wrong("%q, where a comma or the end of the array should be", c)
		default:
			rest, _ := f.in.Peek(min(f.in.Buffered(), 80))
			word, _, _ := strings.Cut(string(c)+string(rest), "\n")
			return f.line, f.wrong(`no task begins with %s: want an object such as {"action":"vet","target":"go"}`, text.Excerpt([]byte(word)))
		}
	}
}

func (f *taskFile) wrong(format string, args ...any) error {
	return fmt.Errorf("line %d, byte %d: %s", f.line, f.column, fmt.Sprintf(format, args...))
}

func (f *taskFile) read() error {
	if f.last == '\n' {
		f.line, f.column = f.line+1, 0
	}
	f.column++
	var err error
	f.last, err = f.in.ReadByte()
	return err
}

// skip reads up to what is no white space, nor the mark of a file that was put
// behind another.
func (f *taskFile) skip() error {
	for {
		err := f.read()
		switch {
		case errors.Is(err, io.EOF) && f.array != 0:
			return f.wrong("the array that begins on line %d has no end", f.array)
		case err != nil:
			return err
		case f.last == text.Mark[0]:
			if b, _ := f.in.Peek(2); string(b) != text.Mark[1:] {
				return nil
			}
			_, _ = f.in.Discard(2) // they are there
		case f.last != ' ' && f.last != '\t' && f.last != '\r' && f.last != '\n':
			return nil
		}
	}
}

// task reads an object behind its brace.
func (f *taskFile) task(v any) (line int, err error) {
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
		return line, fmt.Errorf("line %d: %w", line, inWords(e))
	case fault.At == len(f.buf):
		return line, fmt.Errorf("line %d: the task that begins here has no end", line)
	default:
		return line, textfile.Locate(f.buf, fault, line, column)
	}
}

// inWords is what is wrong, and what to do, without layer and code: the mistake is
// in what was typed.
func inWords(e *api.Error) error {
	if e.Hint == "" {
		return errors.New(e.Detail)
	}
	return fmt.Errorf("%s (%s)", e.Detail, e.Hint)
}

// object takes an object into buf, up to its last brace or what can't belong to it.
func (f *taskFile) object() error {
	line := f.line
	f.buf = append(f.buf[:0], '{')
	quoted, escaped := false, false
	for depth := 1; depth > 0; {
		if len(f.buf) == maxTaskBytes {
			return fmt.Errorf("line %d: a task of more than %d bytes begins here", line, maxTaskBytes)
		}
		if err := f.read(); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		f.buf = append(f.buf, f.last)
		switch c := f.last; {
		case quoted && c == '\n':
			depth = 0 // no string goes on there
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
