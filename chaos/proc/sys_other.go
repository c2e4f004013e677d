//go:build !linux

package proc

import (
	"errors"
	"syscall"
	"time"
)

// procAttr sets no parent-death signal, because only Linux has one. Children are killed only by Close.
func procAttr(detach bool) *syscall.SysProcAttr {
	if detach {
		return &syscall.SysProcAttr{Setsid: true}
	}
	return &syscall.SysProcAttr{Setpgid: true}
}

func cpuOf(int) (time.Duration, error) {
	return 0, errors.New("proc: CPU time of a running process is available only on Linux")
}

func rssOf(int) (all, own int64, err error) {
	return 0, 0, errors.New("proc: resident memory of a process is available only on Linux")
}

func counterOf(_ int, _, name string) (int64, error) {
	return 0, errors.New("proc: " + name + " of a process is available only on Linux")
}
