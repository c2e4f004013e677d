//go:build unix

package proc

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// onWrite calls a function for each write.
type onWrite func([]byte)

func (f onWrite) Write(b []byte) (int, error) {
	f(b)
	return len(b), nil
}

func TestRunPassesInputOutputAndStatus(t *testing.T) {
	dir := t.TempDir()
	var out bytes.Buffer
	input := strings.Repeat("x", 1<<20)
	err := Run(t.Context(), Spec{Args: Shell(`cat; echo " $A" >&2; echo "$PWD"; exit 3`), Dir: dir,
		Env: append(os.Environ(), "A=b"), Stdin: strings.NewReader(input), Stdout: &out, Stderr: &out})
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 3 {
		t.Errorf("error = %v, want exit status 3", err)
	}
	if got := strings.TrimPrefix(out.String(), input); got != " b\n"+dir+"\n" {
		t.Errorf("output ends with %.100q", got)
	}
	if err := Run(t.Context(), Spec{Args: Shell("true"), Stdin: strings.NewReader(input)}); err != nil {
		t.Errorf("unread input: %v", err)
	}
}

func TestRunUsesThePathOfItsEnvironment(t *testing.T) {
	dir := t.TempDir()
	if err := os.Symlink("/bin/sh", filepath.Join(dir, "only-here")); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	for path, want := range map[string]error{dir: nil, ".": exec.ErrNotFound} {
		if err := Run(t.Context(), Spec{Args: []string{"only-here"}, Env: []string{"PATH=" + path}}); !errors.Is(err, want) {
			t.Errorf("PATH=%s: error = %v, want %v", path, err, want)
		}
	}
}

func TestCancelSendsTermBeforeKill(t *testing.T) {
	for script, grace := range map[string]time.Duration{
		`trap 'exit 0' TERM; echo ready; while :; do sleep 0.1; done`: time.Hour,
		`trap '' TERM; echo ready; sleep 1000`:                        time.Millisecond,
	} {
		ctx, cancel := context.WithCancel(t.Context())
		err := Run(ctx, Spec{Args: Shell(script), Stdout: onWrite(func([]byte) { cancel() }), grace: grace})
		if !errors.Is(err, context.Canceled) {
			t.Errorf("%s: error = %v", script, err)
		}
	}
}

func TestSilenceStopsTheProcess(t *testing.T) {
	if err := Run(t.Context(), Spec{Args: Shell("sleep 1000"), Silence: 20 * time.Millisecond}); !errors.Is(err, ErrSilent) {
		t.Errorf("error = %v, want ErrSilent", err)
	}
}

func TestOpenHoldsADialogue(t *testing.T) {
	for _, closed := range []bool{false, true} {
		c, err := Open(t.Context(), Spec{Args: Shell(`read -r a; echo "got $a"; echo more; read -r b; [ "$b" = bye ] || sleep 1000; exit 4`)})
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.WriteString(c, "hello\n")
		if line, err := bufio.NewReader(c).ReadString('\n'); line != "got hello\n" {
			t.Errorf("read %q, %v", line, err)
		}
		if !closed {
			_, _ = io.WriteString(c, "bye\n")
			_, _ = io.ReadAll(c)
		}
		if err := c.Close(); (err == nil) != closed {
			t.Errorf("closed early: %v, but Close = %v", closed, err)
		}
	}
}

func TestTailKeepsTheEnd(t *testing.T) {
	tail := Tail{Max: 4}
	for range 100 {
		_, _ = io.WriteString(&tail, "abcdefgh€é!")
	}
	if got := tail.String(); got != "é!" || len(tail.buf) > 8 {
		t.Errorf("tail = %q in %d bytes", got, len(tail.buf))
	}
}
