package proc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"
)

// logTailBytes is how much of a process's log an error quotes.
const logTailBytes = 8192

// ErrExited means that a process exited unexpectedly.
var ErrExited = errors.New("process exited")

// Process is a child process whose output goes to a log file.
type Process struct {
	Name string
	Log  string // path of the file that stdout and stderr are appended to
	cmd  *exec.Cmd
	done chan struct{} // closed once cmd.Wait returned
	err  error         // result of cmd.Wait; valid once done is closed
}

// spawn starts cmd. Unless detach is true, spawn must run on a thread that outlives the child, because
// Linux kills the child when that thread exits.
func spawn(name, logPath string, cmd *exec.Cmd, detach bool) (*Process, error) {
	if err := os.MkdirAll(filepath.Dir(logPath), 0o755); err != nil {
		return nil, fmt.Errorf("proc: %w", err)
	}
	log, err := os.OpenFile(logPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, fmt.Errorf("proc: %w", err)
	}
	defer log.Close() // the child has its own descriptor
	cmd.Stdout, cmd.Stderr = log, log
	if err := startCommand(cmd, detach); err != nil {
		return nil, fmt.Errorf("proc: start %s: %w", name, err)
	}
	p := &Process{Name: name, Log: logPath, cmd: cmd, done: make(chan struct{})}
	go func() {
		p.err = cmd.Wait()
		close(p.done)
	}()
	return p, nil
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Done returns a channel that is closed when the process exits.
func (p *Process) Done() <-chan struct{} { return p.done }

// Running reports whether the process is still running.
func (p *Process) Running() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// ExitCode returns the exit code, or -1 if the process is running or was killed by a signal.
func (p *Process) ExitCode() int {
	if p.Running() {
		return -1
	}
	return p.cmd.ProcessState.ExitCode()
}

// Kill sends SIGKILL and waits for the process to exit.
func (p *Process) Kill() {
	if p.Running() {
		_ = p.cmd.Process.Kill() // fails only if it has already exited
	}
	<-p.done
}

// Stop sends SIGTERM and waits for the process to exit, killing it if ctx is done first. It returns
// an error unless the process exits in time with code 0.
func (p *Process) Stop(ctx context.Context) error {
	if p.Running() {
		_ = p.cmd.Process.Signal(syscall.SIGTERM)
	}
	select {
	case <-p.done:
	case <-ctx.Done():
		p.Kill()
		return fmt.Errorf("proc: %s did not stop on SIGTERM: %w%s", p.Name, ctx.Err(), p.tail())
	}
	if p.err != nil {
		return fmt.Errorf("proc: %s: %w%s", p.Name, p.err, p.tail())
	}
	return nil
}

// Pause freezes the process with SIGSTOP, simulating a hung machine.
func (p *Process) Pause() error { return p.signal(sigStop) }

// Resume continues a paused process with SIGCONT.
func (p *Process) Resume() error { return p.signal(sigCont) }

func (p *Process) signal(s syscall.Signal) error {
	if !p.Running() {
		return p.exited()
	}
	if err := p.cmd.Process.Signal(s); err != nil {
		return fmt.Errorf("proc: %s: %v: %w", p.Name, s, err)
	}
	return nil
}

// Wait waits for the process to exit and returns its exit code.
func (p *Process) Wait(ctx context.Context) (int, error) {
	select {
	case <-p.done:
		return p.ExitCode(), nil
	case <-ctx.Done():
		return -1, fmt.Errorf("proc: waiting for %s: %w", p.Name, ctx.Err())
	}
}

// CPU returns the user and system time that the process has used. It also works after exit.
func (p *Process) CPU() (time.Duration, error) {
	if !p.Running() {
		return p.cmd.ProcessState.UserTime() + p.cmd.ProcessState.SystemTime(), nil
	}
	return cpuOf(p.PID())
}

// RSS returns the resident memory of the running process, in bytes.
func (p *Process) RSS() (int64, error) {
	all, _, err := rssOf(p.PID())
	return all, err
}

// OwnRSS returns RSS without file-backed pages. It excludes them because the executable's pages are shared
// by all nodes on a host, and their number depends on the page cache.
func (p *Process) OwnRSS() (int64, error) {
	_, own, err := rssOf(p.PID())
	return own, err
}

// PeakRSS returns the highest resident memory of the running process so far, in bytes.
func (p *Process) PeakRSS() (int64, error) {
	kib, err := counterOf(p.PID(), "status", "VmHWM")
	return kib << 10, err
}

// DiskWrites returns the number of bytes that the running process has caused to be written to storage.
func (p *Process) DiskWrites() (int64, error) { return counterOf(p.PID(), "io", "write_bytes") }

// WriteCalls returns the number of the process's system calls that wrote to files or sockets.
func (p *Process) WriteCalls() (int64, error) { return counterOf(p.PID(), "io", "syscw") }

// exited returns the error for an unexpected exit.
func (p *Process) exited() error {
	return fmt.Errorf("proc: %s (%v): %w%s", p.Name, p.cmd.ProcessState, ErrExited, p.tail())
}

// tail renders the end of the log for an error.
func (p *Process) tail() string {
	b := LogTail(p.Log, logTailBytes)
	if len(b) == 0 {
		return ""
	}
	return "; end of its log:\n" + string(b)
}

// LogTail returns the last lines of a file, up to max bytes, or nil if the file cannot be read.
func LogTail(path string, max int64) []byte {
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return nil
	}
	from := size - min(size, max)
	b := make([]byte, size-from)
	n, _ := f.ReadAt(b, from)
	b = b[:n]
	if from > 0 {
		b = b[bytes.IndexByte(b, '\n')+1:] // drop the partial first line
	}
	return b
}
