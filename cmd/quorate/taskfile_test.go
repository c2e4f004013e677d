package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"time"
	"unicode/utf8"

	"github.com/quorate/quorate/node/api"
)

func tasksOf(in io.Reader) (targets []string, err error) {
	f := readTasks(in, nil)
	for {
		s, line, err := f.next()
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

// nodeOfTasks starts a mock node that accepts tasks and records their targets.
func nodeOfTasks(t *testing.T) (url string, got func() []string) {
	taken := make(chan string, 10_000)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var specs []api.TaskSpec
		if err := json.NewDecoder(r.Body).Decode(&specs); err != nil {
			t.Error(err)
		}
		verdicts := make([]api.SubmitVerdict, len(specs))
		for i, s := range specs {
			if verdicts[i].TaskID = s.Target; s.Action == "lost" {
				verdicts[i].Error = api.Errorf(503, 5, "no_leader", api.RetryLater, "shard 1 has no leader")
				continue
			}
			taken <- s.Target
		}
		_ = json.NewEncoder(w).Encode(map[string]any{"tasks": verdicts})
	}))
	t.Cleanup(s.Close)
	return s.URL, func() (all []string) {
		for len(taken) > 0 {
			all = append(all, <-taken)
		}
		return all
	}
}

// TestSubmitFile checks that a syntax error in a file submits nothing. In a slow stream, the
// earlier tasks are submitted and reported.
func TestSubmitFile(t *testing.T) {
	url, got := nodeOfTasks(t)
	good := ""
	for i := range 300 {
		good += fmt.Sprintf("{\"action\":\"vet\",\"target\":\"%d\"}\n", i)
	}
	path := filepath.Join(t.TempDir(), "tasks.jsonl")
	submit := func(in io.Reader, file string) (int, string) {
		var out, errs strings.Builder
		code := run([]string{"submit", "--api", url, "--file", file}, in, &out, &errs)
		return code, out.String() + errs.String()
	}
	for _, c := range []struct {
		text, want string
		code, sent int
	}{
		{good, "300 accepted", 0, 300},
		{good + "{}}", "line 301, byte 3: unexpected }: want a task object", 2, 0},
	} {
		if err := os.WriteFile(path, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		f, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		for name, in := range map[string]io.Reader{path: nil, "-": strings.NewReader(c.text), "- ": f} {
			code, out := submit(in, strings.TrimSpace(name))
			if sent := len(got()); code != c.code || sent != c.sent || !strings.Contains(out, c.want) || code != 0 && !strings.Contains(out, "nothing was submitted") {
				t.Errorf("%q: exit code %d, %d submitted: %s", name, code, sent, out)
			}
		}
		_ = f.Close()
	}

	r, w := io.Pipe()
	go func() {
		_, _ = io.WriteString(w, good[:strings.Index(good, "\n")+1])
		for len(got()) == 0 { // wait until the first task is submitted while the stream is open
			time.Sleep(time.Millisecond) // poll: the mock node has no event
		}
		_, _ = io.WriteString(w, "{\"action\":\"vet\",\"target\":\"second\"}\n{oops}\n")
	}()
	code, out := submit(r, "-")
	if sent := got(); code != 2 || len(sent) != 1 || sent[0] != "second" || !strings.Contains(out, "2 tasks were submitted, all before line 3") ||
		!strings.Contains(out, "standard input line 3, byte 2: found 'o', expected a quoted field name") {
		t.Errorf("exit code %d, %v: %s", code, sent, out)
	}
}

// TestSubmitFileWithoutLeader checks that submission stops when a whole batch fails, and reports
// how far it got.
func TestSubmitFileWithoutLeader(t *testing.T) {
	url, got := nodeOfTasks(t)
	text := strings.Repeat(`{"action":"vet","target":"go"}`+"\n", fileChunk) + strings.Repeat(`{"action":"lost","target":"go"}`+"\n", 3*fileChunk)
	var out, errs strings.Builder
	code := run([]string{"submit", "--api", url, "--patience", "10ms", "--file", "-"}, strings.NewReader(text), &out, &errs)
	if sent := len(got()); code != 1 || sent != fileChunk || strings.Count(errs.String(), "no_leader") != 1 ||
		!strings.Contains(errs.String(), fmt.Sprintf("%d tasks were submitted, all before line %d\n", fileChunk, fileChunk+1)) {
		t.Errorf("exit code %d, %d submitted: %s%s", code, sent, out.String(), errs.String())
	}
}
