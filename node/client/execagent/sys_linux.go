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

// procAttr is a session of its own, for a process that ends when the thread does
// that started it: who can't renew a lease any more must not have its effect.
func procAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
}

// awaitEnd waits for a command, and calls rest when it has ended: as long as it
// is not waited for, its number is its group's and nobody else's.
func awaitEnd(cmd *exec.Cmd, rest func()) error {
	for errors.Is(unix.Waitid(unix.P_PID, cmd.Process.Pid, nil, unix.WEXITED|unix.WNOWAIT, nil), unix.EINTR) {
		continue
	}
	rest()
	return cmd.Wait()
}

// ReapOrphans waits for the ended processes that this one inherited: process 1,
// as a container's only program is, inherits whatever a command leaves behind,
// and each would stay as a zombie. It returns how many there were. Such a program
// calls it when a child has ended (SIGCHLD). It must not start processes but
// through this package, for it could not learn how they ended.
func ReapOrphans() (reaped int) {
	dirs, err := os.ReadDir("/proc")
	if err != nil {
		return 0
	}
	children.Lock()
	defer children.Unlock()
	for _, d := range dirs {
		pid, err := strconv.Atoi(d.Name())
		if err != nil {
			continue
		}
		if _, own := children.pids[pid]; own || !isZombie(pid) {
			continue
		}
		if got, err := syscall.Wait4(pid, nil, syscall.WNOHANG, nil); err == nil && got == pid {
			reaped++
		}
	}
	return reaped
}

// isZombie says that a process has ended and is this one's to wait for; see
// proc_pid_stat(5). The command in parentheses may hold anything.
func isZombie(pid int) bool {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return false
	}
	fields := bytes.Fields(b[bytes.LastIndexByte(b, ')')+1:])
	return len(fields) > 1 && string(fields[0]) == "Z" && string(fields[1]) == strconv.Itoa(os.Getpid())
}
