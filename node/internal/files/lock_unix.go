//go:build unix

package files

import (
	"io"
	"os"
	"syscall"
)

func lockOnDisk(path string) (io.Closer, error) {
	x, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(x.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		x.Close()
		return nil, lockError(err)
	}
	return x, nil
}
