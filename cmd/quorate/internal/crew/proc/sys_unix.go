//go:build unix

package proc

import (
	"os"
	"syscall"
)

// errPlatform is nil, because this platform has process groups.
var errPlatform error

func newSession() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

func signalGroup(group int, s syscall.Signal) {
	_ = syscall.Kill(-group, s) // the group may have exited already
}

// readBuffered reads from a non-blocking pipe, ignoring its deadline. The result is not positive
// if the pipe is empty.
func readBuffered(f *os.File, buf []byte) (n int) {
	if raw, err := f.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { n, _ = syscall.Read(int(fd), buf) })
	}
	return n
}
