//go:build unix && !linux

package execagent

import (
	"os/exec"
	"syscall"
)

// procAttr starts a process in a new session. If this process is killed, only the guard stops the
// command.
func procAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

// awaitEnd waits for a command to exit, then calls rest.
func awaitEnd(cmd *exec.Cmd, rest func()) error {
	err := cmd.Wait()
	rest()
	return err
}

// signalSession signals only the leader's process group, because this platform has no /proc to find the others.
func signalSession(leader int, s syscall.Signal) {
	_ = signalGroup(leader, s) // it may have exited already
}

// groupHandles returns false. The result makes no difference, because only the leader's group is signalled.
func groupHandles(int, syscall.Signal) bool { return false }

// signalOrphanedGroups does nothing, because this platform cannot find the other groups.
func signalOrphanedGroups(int, syscall.Signal) bool { return true }

// otherGroupsRun returns false, because this platform cannot find the other groups.
func otherGroupsRun(int) bool { return false }

// ReapOrphans does nothing. It is needed only for PID 1 on Linux.
func ReapOrphans() int { return 0 }

// isZombie returns false, because awaitEnd reaps a command immediately on this platform.
func isZombie(int) bool { return false }
