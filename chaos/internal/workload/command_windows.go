package workload

import (
	"errors"
	"fmt"
)

var errWindows = fmt.Errorf("%w: the command workload needs Unix named pipes; on Windows, use WSL", errors.ErrUnsupported)

func mkfifo(string) error { return errWindows }

// isRunning is never called, because no command starts without the pipe.
func isRunning(int) bool { panic(errWindows) }
