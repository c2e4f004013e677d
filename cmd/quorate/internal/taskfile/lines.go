package taskfile

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/api/textfile"
	"github.com/quorate/quorate/node/client/execagent"
)

// Lines makes one task of each line that is not empty. The task's input is the line as a JSON string.
type Lines struct {
	template api.TaskSpec
	rest     string // the lines that Next has not returned
	number   int    // of the last line that Next has read
	seen     map[string]int
}

// ReadLines reads and validates all of in, so that a bad line in a pipe also submits nothing. Each task is a copy of
// template. If the template has an idempotency key, it is the prefix of the tasks' keys.
func ReadLines(in io.Reader, template api.TaskSpec) (*Lines, error) {
	var raw bytes.Buffer
	decoded, err := textfile.ReadAll(io.TeeReader(in, &raw))
	if err != nil {
		return nil, err
	}
	if err := checkFormat(raw.Bytes(), decoded); err != nil {
		return nil, err
	}
	all := string(decoded)
	number := 0
	for line := range strings.Lines(all) {
		number++
		if err := checkLine(trimLine(line)); err != nil {
			return nil, fmt.Errorf("line %d: %w", number, err)
		}
	}
	return &Lines{template: template, rest: all, seen: map[string]int{}}, nil
}

var errNUL = errors.New("the line contains a NUL byte: separate the items with newlines, as find does without -print0")

// checkFormat rejects the files that would decode without an error, but to other lines than their author meant.
func checkFormat(raw, decoded []byte) error {
	oneLine := !bytes.Contains(decoded, []byte("\n"))
	hasUTF16Mark := bytes.HasPrefix(raw, []byte("\xff\xfe")) || bytes.HasPrefix(raw, []byte("\xfe\xff"))
	readAsUTF16 := !bytes.HasSuffix(raw, decoded)
	replaced := bytes.IndexRune(decoded, utf8.RuneError)
	switch {
	case readAsUTF16 && !hasUTF16Mark && oneLine: // the output of "find . -print0" begins like UTF-16
		return fmt.Errorf("line 1: %w", errNUL)
	case readAsUTF16 && replaced >= 0:
		return textfile.Locate(decoded, &text.Fault{At: replaced, What: "invalid UTF-16 or U+FFFD: save the file as UTF-8"}, 1, 1)
	case oneLine && strings.Contains(trimLine(string(decoded)), "\r"):
		return errors.New("line 1: the lines end with CR alone: save the file with LF or CRLF")
	}
	return nil
}

// checkLine returns an error unless a command can receive the line in its environment.
func checkLine(line string) error {
	switch {
	case strings.Contains(line, "\x00"):
		return errNUL
	case len(line) > execagent.MaxInputEnvBytes:
		return fmt.Errorf("the line has %d bytes, and the limit is %d: submit larger inputs with --file", len(line), execagent.MaxInputEnvBytes)
	}
	return nil
}

// trimLine removes the line ending, and the byte-order mark that concatenating two files leaves.
func trimLine(line string) string {
	line = strings.TrimSuffix(line, "\n")
	line = strings.TrimSuffix(line, "\r")
	return strings.TrimPrefix(line, text.Mark)
}

// NextLine returns the next line that is not empty and its number. Its only error is io.EOF.
func (l *Lines) NextLine() (line string, number int, err error) {
	for line == "" {
		if l.rest == "" {
			return "", l.number, io.EOF
		}
		line, l.rest, _ = strings.Cut(l.rest, "\n")
		line = trimLine(line)
		l.number++
	}
	return line, l.number, nil
}

// Next returns the next task and its line number, or io.EOF after the last task.
func (l *Lines) Next() (s api.TaskSpec, number int, err error) {
	line, number, err := l.NextLine()
	if err != nil {
		return s, number, err
	}
	s = l.template
	if s.IdempotencyKey != "" {
		s.IdempotencyKey += l.keySuffix(line)
	}
	s.Input, err = json.Marshal(line)
	return s, l.number, err
}

// keySuffix identifies a line by its text and not by its position, so that a list can grow or change its order
// between two submissions. Repeats of a line are numbered, because each is a task.
func (l *Lines) keySuffix(line string) string {
	l.seen[line]++
	repeat := ""
	if n := l.seen[line]; n > 1 {
		repeat = "#" + strconv.Itoa(n)
	}
	tooLong := len(l.template.IdempotencyKey+repeat+":"+line) > node.MaxKeyBytes
	if tooLong || text.Name(":"+line) != nil { // a key must be a valid name
		return fmt.Sprintf("%s#sha256:%x", repeat, sha256.Sum256([]byte(line)))
	}
	return repeat + ":" + line
}
