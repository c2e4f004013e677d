package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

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
