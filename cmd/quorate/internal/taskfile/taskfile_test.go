package taskfile

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf8"
)

func tasksOf(in io.Reader) (targets []string, err error) {
	f := NewReader(in, nil)
	for {
		s, line, err := f.Next()
		if errors.Is(err, io.EOF) {
			return targets, nil
		}
		if err != nil {
			return targets, err
		}
		targets = append(targets, fmt.Sprintf("%s@%d", s.Target, line))
	}
}

// TestTaskFiles checks the supported task file formats and their syntax errors.
func TestTaskFiles(t *testing.T) {
	const a, b = `{"action":"vet","target":"a"}`, `{"action":"vet","target":"b","input":{"x":"}\\\""}}`
	for in, want := range map[string]string{
		"":                            "",
		" \r\n\n":                     "",
		a + "\n" + b + "\n":           "a@1 b@2",
		a + "\r\n\r\n" + b:            "a@1 b@3",
		a + b:                         "a@1 b@1",
		"\uFEFF" + a + "\n\uFEFF" + b: "a@1 b@2",
		"[" + a + ",\n" + b + "]":     "a@1 b@2",
		"[]\n[" + a + "]\n" + b:       "a@2 b@3",
		"{\n  \"action\": \"vet\",\n  \"target\": \"a\"\n}\n{\n  \"target\": \"b\",\n  \"action\": \"vet\"\n}\n": "a@1 b@5",
	} {
		for _, r := range []io.Reader{strings.NewReader(in), iotest.OneByteReader(strings.NewReader(in))} {
			if got, err := tasksOf(r); err != nil || strings.Join(got, " ") != want {
				t.Errorf("%q: %v, %v, want %s", in, got, err, want)
			}
		}
	}
	for in, want := range map[string]string{
		a + "\n{\"action\":\"vet\",\"target\":\"Gr\xf6\xdfe\"}": "line 2, byte 29: 0xf6 is not UTF-8 (in Latin-1 it is ö): save the file as UTF-8",
		a + "\n" + a[:15] + "\n" + b:                            "line 3, byte 1: found '{', expected a comma",
		a + "\n" + a[:len(a)-2] + "\n" + b:                      `line 2, byte 28: found '\n', expected the rest of a string`,
		a + "\n" + `{"action":"vet"`:                            "line 2: the task object is not closed",
		a + ",\n" + b:                                           "line 1, byte 30: unexpected comma between tasks",
		"[" + a + "\n" + b + "]":                                "line 2, byte 1: unexpected '{': want a comma or the end of the array",
		"[" + a + ",\n":                                         "line 2, byte 1: the array that begins on line 1 is not closed",
		"action,target\nvet,a\n":                                "line 1, byte 1: unexpected action,target",
		"[" + a + ",]":                                          "line 1, byte 32: unexpected ]",
		a + "\n7":                                               "line 2, byte 1: unexpected 7",
		a + "\n" + `{"actoin":"vet"}`:                           "line 2: unknown field actoin (valid fields: fleet_id, action,",
		a + "\n" + `{"lease_seconds":"soon"}`:                   `line 2: field lease_seconds is "soon", want a number`,
		`{"input":"` + strings.Repeat("x", maxTaskBytes) + `"}`: "line 1: task exceeds 16777216 bytes",
	} {
		if _, err := tasksOf(strings.NewReader(in)); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%.60q: %v, want %q", in, err, want)
		}
	}
}

// FuzzTasks checks that an accepted file yields as many tasks as encoding/json finds.
func FuzzTasks(f *testing.F) {
	for _, s := range []string{`{"target":"a"}`, `[{"target":"a"},{"target":"b"}]`, "{\n}\n{}", `{"input":"\"}{"}`, `[{]}`, "[", "{", `{"a`, "\uFEFF{}", "[{},]", "\xff\xfe{\x00}\x00", "{}\xef\xbb\xbf{}"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		got, err := tasksOf(strings.NewReader(string(b)))
		if err != nil || !utf8.Valid(b) || strings.ContainsAny(string(b), "\uFEFF\x00") { // other encodings are tested separately
			return
		}
		d := json.NewDecoder(strings.NewReader(string(b)))
		count := 0
		for d.More() {
			var v json.RawMessage
			if err := d.Decode(&v); err != nil {
				t.Fatalf("%q: %d tasks were read, encoding/json says %v", b, len(got), err)
			}
			var many []json.RawMessage
			if json.Unmarshal(v, &many) == nil {
				count += len(many)
			} else {
				count++
			}
		}
		if count != len(got) {
			t.Fatalf("%q: %d tasks were read, there are %d", b, len(got), count)
		}
	})
}
