package proc

import (
	"io"
	"os"
	"os/exec"
	"strconv"
)

// guardScript reads a process group ID and waits for EOF, which means that the runner has died. It
// then kills that group, and all processes with the marker $1 and the groups that they lead. It
// repeats the search, because a process may fork before the signal arrives.
const guardScript = `trap '' HUP INT QUIT TERM
read -r group && { read -r _; kill -s KILL -- "-$group"; }
for _ in 1 2 3 4 5; do
	for file in $(grep -lsF "$1" /proc/[0-9]*/environ); do
		pid=${file#/proc/}
		kill -s KILL -- "-${pid%/*}"
		kill -s KILL "${pid%/*}"
	done
done`

// guard is a shell process that kills a child and its descendants when this process dies.
type guard struct {
	cmd  *exec.Cmd
	hold io.WriteCloser
}

// startGuard starts a guard. Call it before starting the child.
func startGuard(marker string) (*guard, error) {
	cmd := exec.Command("/bin/sh", "-c", guardScript, "guard", marker)
	cmd.Dir, cmd.Env = "/", []string{"PATH=/usr/bin:/bin:" + os.Getenv("PATH")}
	cmd.SysProcAttr = newSession()
	hold, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	return &guard{cmd, hold}, cmd.Start()
}

func (g *guard) watch(group int) {
	_, _ = io.WriteString(g.hold, strconv.Itoa(group)+"\n") // fails only if the guard was killed
}

// stop ends the guard without running its cleanup.
func (g *guard) stop() {
	_ = g.cmd.Process.Kill()
	_ = g.cmd.Wait() // reports the kill, and closes hold
}
