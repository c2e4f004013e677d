//go:build unix

package batch

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// checkPlatform returns an error if this platform cannot run a batch.
func checkPlatform() error { return nil }

// lock takes an exclusive lock on an open directory. The lock ends when the directory is closed or the process dies.
func lock(dir *os.File) error {
	err := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return fmt.Errorf("another `quorate batch` is using %s; wait for it to end, or use another directory", dir.Name())
	}
	return err
}
