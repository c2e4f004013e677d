package proc

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// errPlatform makes Run fail, so the functions below are never called.
var errPlatform = fmt.Errorf("%w: a crew needs Unix process groups; on Windows, use WSL", errors.ErrUnsupported)

func newSession() *syscall.SysProcAttr  { panic(errPlatform) }
func signalGroup(int, syscall.Signal)   { panic(errPlatform) }
func readBuffered(*os.File, []byte) int { panic(errPlatform) }
