package chaos

import (
	"errors"
	"fmt"
	"os"

	"github.com/quorate/quorate/chaos/proc"
	"golang.org/x/sys/unix"
)

const canFillDisks = true

func mountVolume(dir string, size int64) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return unix.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprint("mode=0700,size=", size))
}

func unmountVolume(dir string) { _ = unix.Unmount(dir, unix.MNT_DETACH) }

func resizeVolume(dir string, size int64) error {
	return unix.Mount("tmpfs", dir, "tmpfs", unix.MS_REMOUNT, fmt.Sprint("size=", size))
}

// shrinkVolume removes a volume's free space.
func shrinkVolume(dir string) error {
	for {
		var s unix.Statfs_t
		if err := unix.Statfs(dir, &s); err != nil {
			return err
		}
		if err := resizeVolume(dir, int64(s.Blocks-s.Bfree)*int64(s.Bsize)); !errors.Is(err, unix.EINVAL) { // EINVAL: it has grown meanwhile
			return err
		}
	}
}

// limitFileSize makes a node's writes fail beyond a file offset. A negative size removes the limit.
func limitFileSize(v *proc.Node, size int64) error {
	if !v.Running() {
		return nil
	}
	var limit unix.Rlimit
	err := unix.Prlimit(v.Process().PID(), unix.RLIMIT_FSIZE, nil, &limit)
	if err == nil {
		limit.Cur = min(uint64(size), limit.Max)
		err = unix.Prlimit(v.Process().PID(), unix.RLIMIT_FSIZE, &limit, nil)
	}
	if errors.Is(err, unix.ESRCH) {
		return nil // it has just stopped
	}
	return err
}
