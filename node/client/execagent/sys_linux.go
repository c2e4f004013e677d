package execagent

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// procAttr starts a process in a new session, and has the kernel kill it when the parent thread
// exits. A command must not keep running once its lease cannot be renewed.
func procAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
}

// awaitEnd waits for a command to exit and calls rest before reaping it. Until it is reaped, its
// process group ID cannot be reused.
func awaitEnd(cmd *exec.Cmd, rest func()) error {
	for errors.Is(unix.Waitid(unix.P_PID, cmd.Process.Pid, nil, unix.WEXITED|unix.WNOWAIT, nil), unix.EINTR) {
		continue
	}
	rest()
	return cmd.Wait()
}

// ReapOrphans reaps exited processes that this process inherited, and returns their number. A
// program that runs as PID 1, as in a container, inherits every process that a command leaves
// behind, and should call ReapOrphans on SIGCHLD. Such a program must start processes only through
// this package; otherwise ReapOrphans could consume their exit status.
func ReapOrphans() (reaped int) {
	dirs, err := os.ReadDir("/proc")
	if err != nil {
		return 0
	}
	children.starting.Lock()
	defer children.starting.Unlock()
	for _, d := range dirs {
		pid, err := strconv.Atoi(d.Name())
		if err != nil {
			continue
		}
		if _, own := children.pids.Load(pid); own || !isZombie(pid) {
			continue
		}
		if got, err := syscall.Wait4(pid, nil, syscall.WNOHANG, nil); err == nil && got == pid {
			reaped++
		}
	}
	return reaped
}

// isZombie reports whether pid is an exited, unreaped child of this process.
func isZombie(pid int) bool {
	state, parent := processState(pid)
	return state == "Z" && parent == strconv.Itoa(os.Getpid())
}

// processState returns a process's state and its parent's ID, or empty strings if it is gone; see proc_pid_stat(5).
// The parenthesized command name may contain any character.
func processState(pid int) (state, parent string) {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return "", ""
	}
	fields := bytes.Fields(b[bytes.LastIndexByte(b, ')')+1:])
	if len(fields) < 2 {
		return "", ""
	}
	return string(fields[0]), string(fields[1])
}
