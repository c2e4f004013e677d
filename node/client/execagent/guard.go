package execagent

import (
	"fmt"
	"io"
	"os/exec"
	"syscall"
	"time"
)

// guard is a process that ends what a command has started when this process is
// gone, however it ended. It holds the end of a pipe that ends with this process,
// and then kills the command's group, whose number it was told. (Linux itself
// kills the command, see procAttr, also if this process ends before it could say
// the number.)
type guard struct {
	cmd  *exec.Cmd
	hold io.WriteCloser
}

// guardScript reads the group, waits for the end of its input, and kills that
// group. It does not heed what asks everybody to end politely, or it would be
// gone before those that do not heed it either.
// Each further line of input restarts a timer, in seconds, that also kills the group.
const guardScript = `trap '' HUP INT QUIT TERM
read -r group || exit
while read -r seconds; do
	[ -z "$timer" ] || kill -s KILL "$timer"
	(sleep "$seconds" && kill -s KILL -- "-$group") &
	timer=$!
done
kill -s KILL -- "-$group"
kill -s KILL -- "-$$"`

// newGuard starts one, before the command that it is for.
func newGuard() (*guard, error) {
	cmd := exec.Command("/bin/sh", "-c", guardScript)
	cmd.Env = []string{}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	hold, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := children.start(cmd); err != nil {
		return nil, err
	}
	return &guard{cmd, hold}, nil
}

// watch tells it the group.
func (g *guard) watch(group int) {
	if g != nil {
		_, _ = fmt.Fprintln(g.hold, group) // it is there until end
	}
}

// killAfter makes the guard kill the group after d, unless it is called again before then.
func (g *guard) killAfter(d time.Duration) {
	if g != nil {
		_, _ = fmt.Fprintf(g.hold, "%.3f\n", d.Seconds()) // it is there until end
	}
}

// end lets it go: nothing of the group is left.
func (g *guard) end() {
	if g == nil {
		return
	}
	_ = syscall.Kill(-g.cmd.Process.Pid, syscall.SIGKILL) // with its timers; gone already is fine
	_ = g.hold.Close()
	_ = g.cmd.Wait() // killed
	children.forget(g.cmd)
}
