//go:build unix

package hook

import (
	"os"
	"syscall"
)

// lockFile waits for an exclusive lock on f. Closing f releases it.
func lockFile(f *os.File) error { return syscall.Flock(int(f.Fd()), syscall.LOCK_EX) }

// tryLockFile is like lockFile, but reports failure instead of waiting.
func tryLockFile(f *os.File) bool {
	return syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) == nil
}
