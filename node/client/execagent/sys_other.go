//go:build !linux

package execagent

import (
	"os/exec"
	"syscall"
)

// procAttr is a session of its own. Only its guard ends it when this process is
// killed.
func procAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

// awaitEnd waits for a command, and calls rest when it has ended.
func awaitEnd(cmd *exec.Cmd, rest func()) error {
	err := cmd.Wait()
	rest()
	return err
}

// ReapOrphans is for process 1, which no Go program is here.
func ReapOrphans() int { return 0 }

// isZombie returns false: awaitEnd reaps a command at once here.
func isZombie(int) bool { return false }
