//go:build unix

package workload

import "syscall"

func mkfifo(path string) error { return syscall.Mkfifo(path, 0o600) }

func isRunning(pid int) bool { return syscall.Kill(pid, 0) == nil }
