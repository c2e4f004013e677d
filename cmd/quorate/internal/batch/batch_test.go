//go:build unix

package batch

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// outcome is what one invocation has returned and printed.
type outcome struct {
	Counts
	stdout, stderr string
}

// newConfig makes a new working directory, and returns a batch in it that runs one job at a time.
func newConfig(t *testing.T, script string) Config {
	t.Chdir(t.TempDir())
	return Config{Dir: "state", Script: script, Max: 1}
}

func invoke(t *testing.T, cfg Config, lines ...string) outcome {
	t.Helper()
	var stdout, stderr strings.Builder
	cfg.Stderr = &stderr
	b, err := Open(t.Context(), cfg, strings.NewReader(strings.Join(lines, "\n")))
	if err != nil {
		t.Fatal(err)
	}
	counts, err := b.Run(t.Context(), nil)
	if err := errors.Join(err, b.PrintOutputs(t.Context(), &stdout), b.Close()); err != nil {
		t.Fatal(err)
	}
	return outcome{counts, stdout.String(), stderr.String()}
}

func wantRefusal(t *testing.T, cfg Config, input, want string) {
	t.Helper()
	b, err := Open(t.Context(), cfg, strings.NewReader(input))
	if err == nil {
		defer b.Close()
	}
	if !errors.As(err, new(Refusal)) || !strings.Contains(err.Error(), want) {
		t.Errorf("input %.40q: got %v, want a refusal with %q", input, err, want)
	}
}

func wantFile(t *testing.T, name, want string) {
	t.Helper()
	if got, err := os.ReadFile(name); err != nil || string(got) != want {
		t.Errorf("%s has %q, %v; want %q", name, got, err, want)
	}
}

func TestLinesArriveUnchanged(t *testing.T) {
	lines := []string{`"a" 'b' \n`, "$(touch hacked)", "-rf", "--", " x\t", "*", "Größe <&>\u2028", "null", strings.Repeat("x", 600), strings.Repeat("\x01", 64<<10)}
	got := invoke(t, newConfig(t, `printf '%s\n' "$@"; cat`), lines...)
	if want := strings.Join(lines, "\n") + "\n"; got.stdout != want {
		t.Errorf("got %.200q, want %.200q", got.stdout, want)
	}
}

func TestRepeatRunsOnlyFailedAndNewLines(t *testing.T) {
	cfg := newConfig(t, `echo $1 >> ran; echo out $1; [ $1 != b ] || [ -e fixed ] || { printf why >&2; exit 3; }`)
	got := invoke(t, cfg, "a", "b", "a", "c")
	if got.Counts != (Counts{Total: 3, Completed: 2, Failed: 1, Repeats: 1}) || got.stdout != "out a\nout c\n" {
		t.Errorf("first invocation: got %#v, want a and c completed", got)
	}
	failure, path, _ := strings.Cut(strings.TrimSpace(got.stderr), "; its output is in ")
	if want := "why\nline 2 (\"b\") failed: exit status 3"; failure != want {
		t.Errorf("standard error is %q, want %q", failure, want)
	}
	wantFile(t, path, "out b\n")

	if err := os.WriteFile("fixed", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	got = invoke(t, cfg, "new", "c", "b", "a")
	if got.Counts != (Counts{Total: 4, Earlier: 2, Completed: 2}) || got.stdout != "out new\nout c\nout b\nout a\n" {
		t.Errorf("second invocation: got %#v, want all four outputs in input order", got)
	}
	wantFile(t, "ran", "a\nb\nc\nnew\nb\n")
}

func TestOutputsAreExactAlsoInALaterInvocation(t *testing.T) {
	cfg := newConfig(t, `cat "$1" && rm "$1"`)
	outputs := []string{"", "\n", ` {"a": 1, "a": 1e999} `, "null", "\xff\xfe\x00", "\uFEFFno newline",
		strings.Repeat("\xff", maxInlineBytes), strings.Repeat("y", maxInlineBytes+1), strings.Repeat("\x00\xfez", 1<<20)}
	var names []string
	for i, output := range outputs {
		names = append(names, fmt.Sprint("file", i))
		if err := os.WriteFile(names[i], []byte(output), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for invocation := range 2 {
		if got, want := invoke(t, cfg, names...), strings.Join(outputs, ""); got.stdout != want || got.Incomplete() > 0 {
			t.Errorf("invocation %d: got %v and %d bytes %.60q, want %d bytes %.60q", invocation, got.Counts, len(got.stdout), got.stdout, len(want), want)
		}
	}
}

func TestMissingOutputHidesNoOther(t *testing.T) {
	cfg := newConfig(t, `if [ $1 = large ]; then seq 10000; else echo $1; fi`)
	invoke(t, cfg, "large", "small")
	if err := os.RemoveAll(filepath.Join(cfg.Dir, outputDir)); err != nil {
		t.Fatal(err)
	}
	b, err := Open(t.Context(), cfg, strings.NewReader("large\nsmall"))
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	var stdout strings.Builder
	err = b.PrintOutputs(t.Context(), &stdout)
	if stdout.String() != "small\n" || err == nil || !strings.Contains(err.Error(), `line 1 ("large")`) {
		t.Errorf("got %q and %v, want the second output and an error about the first", &stdout, err)
	}
}

func TestOutputThatCannotBeStoredFailsItsJob(t *testing.T) {
	got := invoke(t, newConfig(t, `rmdir state/output; head -c 100000 /dev/zero`), "a")
	if got.Failed != 1 || got.stdout != "" || !strings.Contains(got.stderr, "could not be saved") {
		t.Errorf("got %#v, want a failure that names the lost output", got)
	}
}

func TestEveryFailureRunsOnceAndDelaysNothing(t *testing.T) {
	lines := []string{"exit 1", "exit 65", "exit 69", "exit 75", "exit 143", "exit 255", "kill -9 $$", "kill $$", "no-such-command", "true"}
	got := invoke(t, newConfig(t, `echo "$1" >> ran; eval "$1"`), lines...)
	if got.Failed != len(lines)-1 || got.Completed != 1 || !strings.Contains(got.stderr, "failed: signal: killed") {
		t.Errorf("got %#v, want every line but the last to fail", got)
	}
	wantFile(t, "ran", strings.Join(lines, "\n")+"\n")
}

func TestListLongerThanTheQueueRunsInOrder(t *testing.T) {
	var lines []string
	for i := range queueAhead + submitChunk + 2 {
		lines = append(lines, fmt.Sprint(i))
	}
	invoke(t, newConfig(t, `echo $1 >> ran`), lines...)
	wantFile(t, "ran", strings.Join(lines, "\n")+"\n")
}

func TestJobsInheritExactlyTheEnvironment(t *testing.T) {
	cfg := newConfig(t, `env | grep '^QUORATE_' | sort`)
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "QUORATE_") {
			t.Setenv(name, "") // restores it after the test
			os.Unsetenv(name)
		}
	}
	token := strings.Repeat("t", 40)
	t.Setenv("QUORATE_TOKEN", token)
	t.Setenv("QUORATE_TASK_INPUT", "outer")
	if got, want := invoke(t, cfg, "a").stdout, "QUORATE_TASK_INPUT=outer\nQUORATE_TOKEN="+token+"\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestChangeNeedsConsent(t *testing.T) {
	cfg := newConfig(t, "echo old $1")
	cfg.Dir, _ = filepath.Abs(cfg.Dir)
	invoke(t, cfg, "a")
	cfg.Script = "echo new $1"
	wantRefusal(t, cfg, "b", "the script differs")
	wantFile(t, "state/job.sh", "echo old $1\n")
	cfg.Changed = true
	if got, want := invoke(t, cfg, "a", "b").stdout, "old a\nnew b\n"; got != want {
		t.Errorf("with Changed: got %q, want %q", got, want)
	}
	cfg.Changed = false
	t.Chdir(t.TempDir())
	wantRefusal(t, cfg, "c", "the working directory differs")
}

func TestDirectoryWithOtherFilesIsLeftUntouched(t *testing.T) {
	cfg := newConfig(t, "true")
	if err := errors.Join(os.Mkdir("state", 0o755), os.WriteFile("state/job.sh", []byte("mine"), 0o600)); err != nil {
		t.Fatal(err)
	}
	before, _ := os.Stat("state")
	cfg.Changed = true
	wantRefusal(t, cfg, "a", "is not a batch")
	wantFile(t, "state/job.sh", "mine")
	if after, _ := os.Stat("state"); after.Mode() != before.Mode() || !after.ModTime().Equal(before.ModTime()) {
		t.Errorf("the directory has changed from %v to %v", before, after)
	}
	cfg.Dir = "state/job.sh"
	wantRefusal(t, cfg, "a", "cannot create the batch's directory")
}

func TestBadCommandCreatesNothing(t *testing.T) {
	cfg := newConfig(t, "true")
	inside, _ := filepath.Abs("state/node")
	for input, want := range map[string]string{
		"a\n./state/job.sh": `line 2 ("./state/job.sh") is a path in state`,
		"state":             "is a path in state",
		inside:              "is a path in state",
		"a\ncaf\xe9":        "line 2, byte 4",
		"a\nb\x00":          "NUL",
	} {
		wantRefusal(t, cfg, input, want)
	}
	wantRefusal(t, Config{Dir: "state", Script: " ", Max: 1}, "a", "the script is empty")
	wantRefusal(t, Config{Script: "true", Max: 1}, "a", "name is empty")
	wantRefusal(t, Config{Dir: "state", Script: "true"}, "a", "--max 0")
	wantRefusal(t, Config{Dir: "state", Script: "true", Max: MaxJobs + 1}, "a", "--max 1025")
	if entries, err := os.ReadDir("."); err != nil || len(entries) > 0 {
		t.Errorf("the working directory has %v, %v; want nothing", entries, err)
	}
	if got := invoke(t, cfg, "statement"); got.Completed != 1 {
		t.Errorf("a line that only begins like the directory: got %v, want it completed", got.Counts)
	}
}

func TestSecondCommandOnADirectoryIsRefused(t *testing.T) {
	cfg := newConfig(t, "true")
	first, err := Open(t.Context(), cfg, strings.NewReader("a"))
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	wantRefusal(t, cfg, "a", "another `quorate batch` is using state")
}

func TestTimeLeftIgnoresEarlierInvocations(t *testing.T) {
	got := counter(Counts{Total: 100, Earlier: 50, Completed: 8, Failed: 2}, 4, 30*time.Second)
	if want := "58 of 100 completed (50 earlier), 2 failed, 4 running, 2m0s left"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestFailureReplacesTheCounterAtATerminal(t *testing.T) {
	var out strings.Builder
	p := &progress{out: &out, terminal: true, counts: Counts{Total: 2}}
	p.draw()
	p.report(&job{line: "a\x1b", number: 1}, nil, "exit status 1")
	if want := "\r\x1b[K\x1b[?7l0 of 2 completed, 0 running\x1b[?7h\r\x1b[Kline 1 (\"a\\x1b\") failed: exit status 1\n"; out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}
