//go:build unix && e2e

package main

import (
	"bufio"
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// batchScript logs each start. The job "slow" holds the FIFO "started" open, and waits for a line in the FIFO "gate".
const batchScript = `echo $1 >> ran
if [ $1 = slow ] && [ -p gate ]; then { read -r go < gate; } 3> started; fi
echo out $1`

// batchProcess is a `quorate batch` that runs one job at a time.
type batchProcess struct {
	cmd    *exec.Cmd
	stdout strings.Builder
	stderr *bufio.Reader
}

func startBatch(t *testing.T, dir string, lines ...string) *batchProcess {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second) // far less than a lease
	t.Cleanup(cancel)
	p := &batchProcess{cmd: exec.CommandContext(ctx, "quorate", "batch", "--max", "1", "state", batchScript)}
	p.cmd.Dir = dir
	p.cmd.Env = append(os.Environ(), "QUORATE_API=unix:absent.sock", "QUORATE_LOGIN=absent", "QUORATE_MAX=x", "QUORATE_TASK_ID=t000g38mjkmcl4tk3ma2pol88ng")
	p.cmd.Stdin = strings.NewReader(strings.Join(lines, "\n"))
	p.cmd.Stdout = &p.stdout
	stderr, err := p.cmd.StderrPipe()
	if err == nil {
		err = p.cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	p.stderr = bufio.NewReader(stderr)
	return p
}

// startSlowBatch returns when "a" has completed and "slow" runs. The reader ends when that job has ended.
func startSlowBatch(t *testing.T) (_ *batchProcess, dir string, job io.Reader) {
	t.Helper()
	dir = t.TempDir()
	for _, name := range []string{"gate", "started"} {
		if err := syscall.Mkfifo(filepath.Join(dir, name), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	p := startBatch(t, dir, "a", "slow", "removed", "z")
	started, err := os.Open(filepath.Join(dir, "started"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { started.Close() })
	return p, dir, started
}

func (p *batchProcess) signal(t *testing.T, s syscall.Signal) {
	t.Helper()
	if err := p.cmd.Process.Signal(s); err != nil {
		t.Fatal(err)
	}
}

// interrupt presses Ctrl-C, and returns when the batch has noticed it.
func (p *batchProcess) interrupt(t *testing.T) {
	t.Helper()
	p.signal(t, syscall.SIGINT)
	for line := ""; !strings.HasPrefix(line, "interrupted: "); {
		var err error
		if line, err = p.stderr.ReadString('\n'); err != nil {
			t.Fatalf("the batch did not report the interruption: %v", err)
		}
	}
}

func (p *batchProcess) wantEnd(t *testing.T, code int, stdout string) {
	t.Helper()
	stderr, _ := io.ReadAll(p.stderr)
	_ = p.cmd.Wait() // the exit code is compared
	if got := p.cmd.ProcessState.ExitCode(); got != code || p.stdout.String() != stdout {
		t.Fatalf("got exit code %d and output %q, want %d and %q; standard error:\n%s", got, p.stdout.String(), code, stdout, stderr)
	}
}

// wantShorterRepeat waits for the slow job to end, runs the list without one line, and compares all starts.
func wantShorterRepeat(t *testing.T, dir string, job io.Reader, starts string) {
	t.Helper()
	if _, err := io.Copy(io.Discard, job); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(dir, "gate")); err != nil {
		t.Fatal(err)
	}
	startBatch(t, dir, "a", "slow", "z").wantEnd(t, exitDone, "out a\nout slow\nout z\n")
	if got, err := os.ReadFile(filepath.Join(dir, "ran")); err != nil || string(got) != starts {
		t.Errorf("the jobs that started are %q, %v; want %q", got, err, starts)
	}
}

func TestBatchRepeatsOnlyTheRunningJobAfterAKill(t *testing.T) {
	t.Parallel()
	p, dir, job := startSlowBatch(t)
	startBatch(t, dir, "a").wantEnd(t, exitUsage, "") // the directory is locked
	p.signal(t, syscall.SIGKILL)
	p.wantEnd(t, -1, "")
	wantShorterRepeat(t, dir, job, "a\nslow\nslow\nz\n")
}

func TestBatchFinishesTheRunningJobAfterCtrlC(t *testing.T) {
	t.Parallel()
	p, dir, job := startSlowBatch(t)
	p.interrupt(t)
	if err := os.WriteFile(filepath.Join(dir, "gate"), []byte("\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	p.wantEnd(t, exitRefused, "out a\nout slow\n")
	wantShorterRepeat(t, dir, job, "a\nslow\nz\n")
}

func TestBatchStopsTheRunningJobAfterTheSecondCtrlC(t *testing.T) {
	t.Parallel()
	p, dir, job := startSlowBatch(t)
	p.interrupt(t)
	p.signal(t, syscall.SIGINT)
	p.wantEnd(t, exitRefused, "out a\n")
	wantShorterRepeat(t, dir, job, "a\nslow\nslow\nz\n")
}

func TestBatchNamesAFailedWriteAndResumes(t *testing.T) {
	t.Parallel()
	const batch = `seq 40 | quorate batch state 'head -c 16000 /dev/urandom' > /dev/null`
	dir := t.TempDir()
	for _, c := range []struct{ script, want string }{
		{"ulimit -f 400; " + batch, "file too large"},
		{batch, "40 of 40 completed ("},
	} {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", c.script)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); !strings.Contains(string(out), c.want) {
			t.Fatalf("%s: got %v and %q, want %q", c.script, err, out, c.want)
		}
	}
}
