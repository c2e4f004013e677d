package execagent

import (
	"fmt"
	"io"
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
// timer, in seconds, that also kills the group.
const guardScript = `trap '' HUP INT QUIT TERM
read -r group || exit
while read -r seconds; do
	[ -z "$timer" ] || kill -s KILL "$timer"
	(sleep "$seconds" && kill -s KILL -- "-$group") &
	timer=$!
done
kill -s KILL -- "-$group"
kill -s KILL -- "-$$"`

// newGuard starts a guard. Call it before starting the command.
func newGuard() (*guard, error) {
	cmd := exec.Command("/bin/sh", "-c", guardScript)
	cmd.Env = []string{}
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
