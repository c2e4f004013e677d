package execagent

import (
	"errors"
	"fmt"
	"os/exec"
	"syscall"
)

var errWindows = fmt.Errorf("%w: stopping a command when its lease ends needs Unix process groups; on Windows, use WSL or write the worker with an SDK", errors.ErrUnsupported)

const pauseSignal, resumeSignal syscall.Signal = 0, 0

// checkPlatform makes New and Perform fail, so the unexported functions below are never called.
func checkPlatform() error { return errWindows }

func procAttr() *syscall.SysProcAttr                { panic(errWindows) }
func sessionAttr() *syscall.SysProcAttr             { panic(errWindows) }
func signalGroup(int, syscall.Signal) error         { panic(errWindows) }
func signalSession(int, syscall.Signal)             { panic(errWindows) }
func groupHandles(int, syscall.Signal) bool         { panic(errWindows) }
func signalOrphanedGroups(int, syscall.Signal) bool { panic(errWindows) }
func otherGroupsRun(int) bool                       { panic(errWindows) }
func awaitEnd(*exec.Cmd, func()) error              { panic(errWindows) }
func isZombie(int) bool                             { panic(errWindows) }

// ReapOrphans does nothing. It is needed only for PID 1 on Linux.
func ReapOrphans() int { return 0 }
