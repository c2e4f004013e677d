package proc

import (
	"errors"
	"fmt"
	"os/exec"
	"syscall"
)

// These are never sent, because no process starts.
const sigStop, sigCont = syscall.Signal(-1), syscall.Signal(-1)

func startCommand(*exec.Cmd, bool) error {
	return fmt.Errorf("%w: local clusters need Unix signals; on Windows, use WSL", errors.ErrUnsupported)
}
