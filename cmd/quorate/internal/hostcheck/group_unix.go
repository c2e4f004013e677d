//go:build unix

package hostcheck

import (
	"os/exec"
	"syscall"
)

// runInGroup runs a command in a new session, and then kills the processes that it left behind.
func runInGroup(cmd *exec.Cmd) error {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	kill := func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.Cancel = kill
	if err := cmd.Start(); err != nil {
		return err
	}
	err := cmd.Wait()
	_ = kill() // the group is usually empty
	return err
}
