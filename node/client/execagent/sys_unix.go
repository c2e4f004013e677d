//go:build unix

package execagent

import "syscall"

const pauseSignal, resumeSignal = syscall.SIGSTOP, syscall.SIGCONT

// checkPlatform returns an error if this platform cannot run commands.
func checkPlatform() error { return nil }

func sessionAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

func signalGroup(group int, s syscall.Signal) error { return syscall.Kill(-group, s) }
