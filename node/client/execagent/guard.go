package execagent

import (
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// guard is a shell process that kills a command's process group when this process dies. It reads
// the group ID from a pipe, waits for the pipe to close, and then kills the group. On Linux the
// kernel also kills the command itself (see procAttr), which covers a crash before the group ID was
// sent.
type guard struct {
	cmd  *exec.Cmd
	hold io.WriteCloser
}

// guardScript reads the group ID, waits for EOF, and kills that group. It ignores termination
// signals so that it outlives commands that ignore them too. Each further input line restarts a
// timer, in seconds, that also kills the group. Given a marker as $1, it also kills the marked
// processes and their groups. It repeats that search, because a process may fork before the signal arrives.
const guardScript = `trap '' HUP INT QUIT TERM
read -r group
while read -r seconds; do
	[ -z "$timer" ] || kill -s KILL "$timer"
	(sleep "$seconds" && kill -s KILL -- "-$group") &
	timer=$!
done
[ -z "$group" ] || kill -s KILL -- "-$group"
[ -z "$1" ] || for _ in 1 2 3 4 5; do
	for file in $(grep -lsF "$1" /proc/[0-9]*/environ); do
		pid=${file#/proc/}
		kill -s KILL -- "-${pid%/*}"
		kill -s KILL "${pid%/*}"
	done
done
kill -s KILL -- "-$$"`

// newGuard starts a guard without a marker. Call it before starting the command.
func newGuard() (*guard, error) { return newMarkedGuard("") }

func newMarkedGuard(marker string) (*guard, error) {
	cmd := exec.Command("/bin/sh", "-c", guardScript, "guard", marker)
	cmd.Dir = "/"
	cmd.Env = []string{"PATH=/usr/bin:/bin:" + os.Getenv("PATH")}
	cmd.SysProcAttr = sessionAttr()
	hold, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := children.start(cmd); err != nil {
		return nil, err
	}
	return &guard{cmd, hold}, nil
}

// watch sends the process group ID to the guard.
func (g *guard) watch(group int) {
	if g != nil {
		_, _ = fmt.Fprintln(g.hold, group) // the guard runs until end is called
	}
}

// killAfter makes the guard kill the group after d, unless it is called again before then.
func (g *guard) killAfter(d time.Duration) {
	if g != nil {
		_, _ = fmt.Fprintf(g.hold, "%.3f\n", d.Seconds()) // the guard runs until end is called
	}
}

// end stops the guard. Call it after the command's group has exited.
func (g *guard) end() {
	if g == nil {
		return
	}
	_ = signalGroup(g.cmd.Process.Pid, syscall.SIGKILL) // includes its timers; it may have exited already
	_ = g.hold.Close()
	_ = g.cmd.Wait() // always reports the kill
	children.forget(g.cmd)
}

// Guard kills a child process and its descendants if this process dies. It is for programs that start
// their own commands, such as `quorate crew`; an [Agent] already guards its commands.
type Guard struct {
	// Marker is a random text. On Linux, the guard also kills every process whose environment contains it.
	Marker string
	shell  *guard
}

// StartGuard starts a guard for one child. Call it before starting the child.
func StartGuard() (*Guard, error) {
	if err := checkPlatform(); err != nil {
		return nil, err
	}
	marker := rand.Text()
	shell, err := newMarkedGuard(marker)
	if err != nil {
		return nil, err
	}
	return &Guard{marker, shell}, nil
}

// Watch names the child, which must lead its own process group. Call it once.
func (g *Guard) Watch(child *os.Process) { g.shell.watch(child.Pid) }

// Stop ends the guard without killing the child. Call it once.
func (g *Guard) Stop() { g.shell.end() }
