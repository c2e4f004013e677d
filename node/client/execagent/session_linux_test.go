package execagent

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

// underTimeout returns a script that runs a [family] under timeout(1), which creates a process group.
// The family outlasts the wait of [next], because it ignores the SIGTERM of timeout.
func underTimeout(t *testing.T) (script string, up, gone <-chan struct{}) {
	work, up, gone := family(t, "wait")
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "work.sh"), []byte("echo $PPID >group; "+work), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			_ = exec.Command("sh", "-c", `kill -s KILL -- "-$(cat "$0/group")"`, dir).Run()
		}
	})
	return fmt.Sprintf("cd %s; timeout 40 sh work.sh >/dev/null 2>&1; echo finished", dir), up, gone
}

func TestStopReachesTheSession(t *testing.T) {
	for _, c := range []struct {
		name, prefix   string
		timeout, grace time.Duration
		leaseSeconds   float64
		cancel         bool
	}{
		{name: "cancellation", grace: 100 * time.Millisecond, leaseSeconds: 3600, cancel: true},
		{name: "end of the grace period", prefix: "trap '' TERM; sleep 1000 & trap wait EXIT; ", grace: time.Millisecond, leaseSeconds: 3600, cancel: true},
		{name: "timeout", timeout: 2 * time.Second, grace: 100 * time.Millisecond, leaseSeconds: 3600},
		{name: "lost lease after the command has exited", grace: time.Hour, leaseSeconds: 2},
		{name: "lost lease", prefix: "trap '' TERM; sleep 1000 & trap wait EXIT; ", grace: time.Hour, leaseSeconds: 2},
	} {
		cl := newCluster(t)
		cl.noRenewals.Store(true)
		lease := cl.give(func(l *api.Lease) { l.LeaseSeconds = c.leaseSeconds })
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			script, up, gone := underTimeout(t)
			cl.run(c.prefix+script, func(cfg *Config) {
				cfg.Timeout = c.timeout
				cfg.Grace = c.grace
			})
			next(t, up, "command")
			if c.cancel {
				cl.events <- revoked(lease, "cancelled")
			}
			next(t, gone, "end of the session")
		})
	}
}

func TestKilledAgentLeavesNoSession(t *testing.T) {
	t.Parallel()
	script, up, gone := underTimeout(t)
	wrapper := exec.Command(os.Args[0])
	// Overfill the pipe, so that the script blocks until the guard knows its session.
	wrapper.Env = append(os.Environ(), wrapperScript+"=dd if=/dev/zero bs=1024 count=200 2>/dev/null; "+script)
	if err := wrapper.Start(); err != nil {
		t.Fatal(err)
	}
	next(t, up, "command")
	if err := wrapper.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = wrapper.Wait() // killed
	next(t, gone, "end of the session")
}

// The timer needs no help from this process, which may be frozen.
func TestGuardTimerKillsTheSession(t *testing.T) {
	t.Parallel()
	g, err := newGuard()
	if err != nil {
		t.Fatal(err)
	}
	defer g.end()
	script, up, gone := underTimeout(t)
	cmd := exec.Command("sh", "-c", script)
	cmd.SysProcAttr = sessionAttr()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	g.watch(cmd.Process.Pid)
	next(t, up, "command")
	g.killAfter(0)
	_ = cmd.Wait() // killed
	next(t, gone, "end of the session")
}

// A child that leads only a process group shares the session of this test.
func TestGuardSparesASessionThatTheChildDoesNotLead(t *testing.T) {
	g, err := StartGuard()
	if err != nil {
		t.Fatal(err)
	}
	defer g.Stop()
	child, bystander := exec.Command("sleep", "1000"), exec.Command("sleep", "1000")
	for _, cmd := range []*exec.Cmd{child, bystander} {
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
	}
	g.Watch(child.Process)
	_ = g.shell.hold.Close() // as if this process had died
	_ = child.Wait()         // killed
	_ = g.shell.cmd.Wait()   // it kills itself last
	_ = bystander.Process.Signal(syscall.SIGTERM)
	if err := bystander.Wait(); err == nil || bystander.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGTERM {
		t.Errorf("the bystander ended with %v, want this test's SIGTERM", err)
	}
}

func TestNormalExitSparesOtherProcessGroups(t *testing.T) {
	dir := t.TempDir()
	openFifo(t, filepath.Join(dir, "up"))
	request, reply := openFifo(t, filepath.Join(dir, "request")), openFifo(t, filepath.Join(dir, "reply"))
	cl := newCluster(t)
	cl.give()
	a := cl.run("cd " + dir + "; timeout 40 sh -c 'echo >up; read -r x <request; echo >reply' >/dev/null 2>&1 & read -r x <up")
	next(t, cl.settled, "verdict")
	a.stop()
	next(t, a.ended, "end of Run")
	if _, err := request.WriteString("\n"); err != nil {
		t.Fatal(err)
	}
	_ = reply.SetReadDeadline(time.Now().Add(time.Minute)) // only reached if the helper is dead
	if _, err := reply.Read(make([]byte, 1)); err != nil {
		t.Errorf("the background helper did not reply: %v", err)
	}
}
