package hook

import (
	"math"
	"os"

	"golang.org/x/sys/windows"
)

// lockFile waits for an exclusive lock on f. Closing f releases it.
//
// Windows lets only the locking handle read and write a locked range. That rules out gofrs/flock, which
// locks a handle of its own. A separate lock file would not exclude the hooks of other releases.
func lockFile(f *os.File) error {
	return windows.LockFileEx(windows.Handle(f.Fd()), windows.LOCKFILE_EXCLUSIVE_LOCK, 0, math.MaxUint32, math.MaxUint32, new(windows.Overlapped))
}

// tryLockFile is like lockFile, but reports failure instead of waiting.
func tryLockFile(f *os.File) bool {
	const flags = windows.LOCKFILE_EXCLUSIVE_LOCK | windows.LOCKFILE_FAIL_IMMEDIATELY
	return windows.LockFileEx(windows.Handle(f.Fd()), flags, 0, math.MaxUint32, math.MaxUint32, new(windows.Overlapped)) == nil
}
