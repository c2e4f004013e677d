package execagent

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/node/api"
)

// A command survives the exit of its parent's OS threads. A goroutine that exits while locked to a
// thread terminates that thread.
func TestThreadsEnd(t *testing.T) {
	c := newCluster(t)
	fifo := filepath.Join(t.TempDir(), "go")
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	const commands = 48
	for range commands {
		c.give()
	}
	c.run("cat "+fifo, func(cfg *Config) { cfg.Max = commands })
	for range commands {
		next(t, c.started, "start")
	}
	for range 8 {
		var ready, ended sync.WaitGroup
		ready.Add(commands)
		for range commands { // concurrently, to cover every idle thread
			ended.Go(func() {
				runtime.LockOSThread()
				ready.Done()
				ready.Wait()
			})
		}
		ended.Wait()
	}
	again := time.NewTicker(10 * time.Millisecond)
	defer again.Stop()
	late := time.After(60 * time.Second)
	for ended := 0; ended < commands; {
		select {
		case s := <-c.settled:
			if ended++; s.Verdict != "complete" {
				t.Fatalf("settled %+v", s)
			}
		case <-again.C: // give current readers EOF
			f, err := os.OpenFile(fifo, os.O_RDWR, 0)
			if err != nil {
				t.Fatal(err)
			}
			f.Close()
		case <-late:
			t.Fatalf("%d of %d commands ended", ended, commands)
		}
	}
}

// terminal opens a new pseudo-terminal and returns the end that a process uses.
func terminal(t *testing.T) *os.File {
	t.Helper()
	ours, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ours.Close() })
	n, err := unix.IoctlGetInt(int(ours.Fd()), unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(int(ours.Fd()), unix.TIOCSPTLCK, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	theirs, err := os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	return theirs
}

// A command does not inherit the agent's terminal, so a password prompt fails instead of hanging.
func TestNoTerminal(t *testing.T) {
	out := filepath.Join(t.TempDir(), "out")
	wrapper := exec.Command(os.Args[0])
	wrapper.Env = append(os.Environ(), wrapperScript+"=(read -r password </dev/tty; echo ended with $?) >"+out+" 2>&1")
	tty := terminal(t)
	wrapper.Stdin = tty
	wrapper.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := wrapper.Start(); err != nil {
		t.Fatal(err)
	}
	tty.Close()
	late := time.AfterFunc(60*time.Second, func() { _ = wrapper.Process.Kill() }) // only fires if the test is broken
	defer late.Stop()
	if err := wrapper.Wait(); err != nil {
		t.Errorf("the agent: %v", err)
	}
	if b, err := os.ReadFile(out); err != nil || !strings.Contains(string(b), "/dev/tty") || !strings.Contains(string(b), "ended with") {
		t.Errorf("the command printed %q, %v", b, err)
	}
}

// Orphans in their own sessions are reaped when they exit. The reaper does not consume the exit
// status of commands.
func TestReapOrphans(t *testing.T) {
	if _, err := exec.LookPath("setsid"); err != nil {
		t.Skip("needs setsid") // from util-linux
	}
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil { // adopt orphans like PID 1
		t.Fatal(err)
	}
	defer unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)
	dir := t.TempDir()
	for _, name := range []string{"up", "go"} {
		if err := syscall.Mkfifo(filepath.Join(dir, name), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	command := func(script string) api.Settlement {
		a := &Agent{cfg: Config{Command: []string{"sh", "-c", script}, Grace: time.Minute}}
		return a.command(context.Background(), api.Lease{TaskID: "t"})
	}
	if s := command("cd " + dir + "; setsid sh -c 'echo >up; read -r x <go' >/dev/null 2>&1 & read -r x <" + dir + "/up; exit 3"); !strings.Contains(s.Error, "exit status 3") {
		t.Errorf("%+v", s)
	}
	for ReapOrphans() > 0 { // processes killed with the group
		continue
	}
	if err := os.WriteFile(filepath.Join(dir, "go"), []byte("\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var s api.Settlement
	ended := make(chan struct{})
	go func() { // concurrently with the reaper
		defer close(ended)
		for range 20 {
			if s = command("exit 3"); !strings.Contains(s.Error, "exit status 3") {
				return
			}
		}
	}()
	reaped := 0
	for late := time.Now().Add(60 * time.Second); time.Now().Before(late); {
		reaped += ReapOrphans()
		select {
		case <-ended:
			if !strings.Contains(s.Error, "exit status 3") {
				t.Fatalf("the reaper consumed a command's exit status: %+v", s)
			}
			if reaped > 0 {
				return
			}
		default:
		}
		runtime.Gosched()
	}
	t.Error("the orphan was not reaped")
}
