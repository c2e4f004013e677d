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

// isZombie reports whether pid is an exited, unreaped child of this process; see proc_pid_stat(5).
// The parenthesized command name may contain any character.
func isZombie(pid int) bool {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return false
	}
	fields := bytes.Fields(b[bytes.LastIndexByte(b, ')')+1:])
	return len(fields) > 1 && string(fields[0]) == "Z" && string(fields[1]) == strconv.Itoa(os.Getpid())
}
