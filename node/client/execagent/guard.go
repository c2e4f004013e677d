package execagent

import (
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"
)

// guard is a shell process that kills a command's session when this process dies. It reads
// the command's ID from a pipe, waits for the pipe to close, and then kills the session. On Linux the
// kernel also kills the command itself (see procAttr), which covers a crash before the ID was
// sent.
type guard struct {
	cmd  *exec.Cmd
	hold io.WriteCloser

	mu      sync.Mutex // guards the fields below
	killAt  time.Time  // of the latest timer; zero if none was started
	overdue bool       // a timer was replaced too late
}

// guardScript kills the watched command at EOF. It ignores termination signals so that it outlives
// commands that ignore them too. An input line is one of:
//
//	=ID      watch this group leader
//	=        watch nothing
//	SECONDS  restart a timer that also kills the command
//
// stop kills the leader's group, and then the groups of the session with the same ID, which exists only if the
// leader created it. The last line of a stat file has the fields that follow the process's name; see
// proc_pid_stat(5). Without /proc, only the first group is killed.
//
// Given a marker as $1, the script also kills the marked processes and their groups. It repeats both searches,
// because a process may fork before the signal arrives.
const guardScript = `trap '' HUP INT QUIT TERM
stop() {
	kill -s KILL -- "-$group"
	seen=' ' again=1
	while [ -n "$again" ]; do
		again=
		for file in /proc/[0-9]*/stat; do
			stat=
			while read -r part; do stat=$part; done <"$file"
			set -- ${stat##*) }
			[ "$4" = "$group" ] || continue
			case $seen in *" $file:$3 "*) continue ;; esac
			seen="$seen$file:$3 "
			pid=${file#/proc/}
			if kill -s 0 "${pid%/*}" || [ ! -e "$file" ]; then again=1; fi
			kill -s KILL -- "-$3"
		done
	done
}
while read -r line; do
	case $line in
	=*) group=${line#=} ;;
	*)
		[ -z "$timer" ] || kill -s KILL "$timer"
		(sleep "$line" && stop) &
		timer=$!
		;;
	esac
done
[ -z "$group" ] || stop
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
	return &guard{cmd: cmd, hold: hold}, nil
}

// watch sends the process group ID to the guard.
func (g *guard) watch(group int) {
	if g != nil {
		_, _ = fmt.Fprintf(g.hold, "=%d\n", group) // the guard runs until end is called
	}
}

// release makes the guard forget its command. It fails if the guard has exited.
func (g *guard) release() error {
	_, err := io.WriteString(g.hold, "=\n")
	return err
}

// killAfter makes the guard kill the command after d, unless it is called again before then.
func (g *guard) killAfter(d time.Duration) {
	if g == nil {
		return
	}
	d = d.Round(time.Millisecond)
	overdue := g.mayHaveKilled()
	g.mu.Lock()
	g.overdue = overdue
	g.killAt = time.Now().Add(d)
	g.mu.Unlock()
	_, _ = fmt.Fprintf(g.hold, "%.3f\n", d.Seconds()) // the guard runs until end is called
}

func (g *guard) hasTimer() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return !g.killAt.IsZero()
}

// mayHaveKilled reports whether a timer has run out.
func (g *guard) mayHaveKilled() bool {
	if g == nil {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.overdue || !g.killAt.IsZero() && !time.Now().Before(g.killAt)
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

// Watch names the child, which must lead its own process group. If it also leads a session, the guard kills that
// session on Linux. Call it once.
func (g *Guard) Watch(child *os.Process) { g.shell.watch(child.Pid) }

// Stop ends the guard without killing the child. Call it once.
func (g *Guard) Stop() { g.shell.end() }
