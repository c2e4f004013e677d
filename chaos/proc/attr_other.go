//go:build unix && !linux

package proc

import "syscall"

// procAttr sets no parent-death signal, because only Linux has one. Children are killed only by Close.
func procAttr(detach bool) *syscall.SysProcAttr {
	if detach {
		return &syscall.SysProcAttr{Setsid: true}
	}
	return &syscall.SysProcAttr{Setpgid: true}
}
