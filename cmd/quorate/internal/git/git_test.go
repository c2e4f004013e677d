//go:build unix

package git

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// mockGit puts a shell script in place of git.
func mockGit(t *testing.T, script string) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "git"), []byte("#!/bin/sh\n"+script+"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}

func TestRepositoryIsInheritedOnlyOnRequest(t *testing.T) {
	mockGit(t, "env")
	names := []string{"GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE", "GIT_COMMON_DIR", "GIT_NAMESPACE", "GIT_PREFIX"}
	for _, name := range names {
		t.Setenv(name, "other")
	}
	for _, inherit := range []bool{false, true} {
		out, err := Options{InheritRepository: inherit}.Run(t.Context(), "status")
		for _, name := range names {
			if seen := strings.Contains(out, name+"=other\n"); err != nil || seen != inherit {
				t.Errorf("InheritRepository = %t: git saw %s = %t, %v", inherit, name, seen, err)
			}
		}
	}
}

func TestOptionsReachGit(t *testing.T) {
	mockGit(t, `echo "$* prompt=$GIT_TERMINAL_PROMPT locks=$GIT_OPTIONAL_LOCKS $EXTRA"; cat`)
	t.Setenv("GIT_TERMINAL_PROMPT", "1")
	o := Options{Config: []string{"a=b"}, Env: []string{"EXTRA=x"}, Stdin: "input\r\n\n"}
	const want = "-c a=b status prompt=0 locks=0 x\ninput"
	if out, err := o.Run(t.Context(), "status"); out != want+"\r\n\n" || err != nil {
		t.Errorf("Run = %q, %v", out, err)
	}
	if out, err := o.Output(t.Context(), "status"); out != want || err != nil {
		t.Errorf("Output = %q, %v", out, err)
	}
}

func TestErrorIsRedacted(t *testing.T) {
	mockGit(t, "echo partial; echo 'fatal: cannot read https://user:hunter2secret@example.org/x' >&2; exit 3")
	out, err := Options{}.Run(t.Context(), "--literal-pathspecs", "fetch")
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 3 || out != "partial\n" {
		t.Fatalf("Run = %q, %v", out, err)
	}
	if s := err.Error(); !strings.HasPrefix(s, "git fetch: exit status 3: fatal: cannot read") || strings.Contains(s, "hunter2") {
		t.Errorf("error = %s", s)
	}
}

// cancelOnWrite ends a context when the command first prints.
type cancelOnWrite struct {
	text   strings.Builder
	cancel func()
}

func (w *cancelOnWrite) Write(p []byte) (int, error) {
	w.cancel()
	return w.text.Write(p)
}

func TestCancellationInterruptsAndThenKills(t *testing.T) {
	mockGit(t, "trap 'echo interrupted' INT; echo ready; while :; do sleep 0.01; done")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	out := &cancelOnWrite{cancel: cancel}
	if _, err := (Options{Stdout: out}).Run(ctx, "fetch"); err == nil || out.text.String() != "ready\ninterrupted\n" {
		t.Errorf("output %q, error %v", out.text.String(), err)
	}
}

func TestChildThatKeepsTheOutputOpenIsNotAwaited(t *testing.T) {
	mockGit(t, "sleep 120 & echo $!")
	out, err := Output(t.Context(), "", "push")
	pid, _ := strconv.Atoi(out)
	if err != nil || pid <= 0 {
		t.Fatalf("Output = %q, %v", out, err)
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Errorf("Output returned only after the child had ended: %v", err)
	}
}
