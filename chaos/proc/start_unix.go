//go:build unix

package proc

import (
	"os/exec"
	"syscall"
)

const sigStop, sigCont = syscall.SIGSTOP, syscall.SIGCONT

func startCommand(cmd *exec.Cmd, detach bool) error {
	cmd.SysProcAttr = procAttr(detach)
	return cmd.Start()
}
