package files

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
)

// LockDir creates a data directory and locks it for this process.
func LockDir(fs FS, dir string) (io.Closer, error) {
	if err := fs.MkdirAll(dir); err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	lock, err := fs.Lock(filepath.Join(dir, "LOCK"))
	if errors.Is(err, ErrLocked) {
		return nil, fmt.Errorf("data directory %s is held by another process: stop that process, or use a different directory", dir)
	}
	if err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	return lock, nil
}
