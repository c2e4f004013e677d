package socket

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
)

// maxPath is the longest socket path that works on every platform.
const maxPath = 100

// short calls do with a path that fits the limit. On Linux it shortens a long path through
// /proc/self/fd.
func short(path string, do func(string) error) error {
	if len(path) <= maxPath {
		return do(path)
	}
	if runtime.GOOS != "linux" {
		return fmt.Errorf("the socket path is %d bytes and the limit is %d; use a shorter directory", len(path), maxPath)
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close()
	return do(fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(path)))
}

// Listen creates a socket that only its owner can use, replacing any stale socket file.
func Listen(path string) (l net.Listener, err error) {
	if err := os.Remove(path); err != nil && !os.IsNotExist(err) {
		return nil, err
	}
	err = short(path, func(name string) error {
		u, err := net.ListenUnix("unix", &net.UnixAddr{Name: name, Net: "unix"})
		if err != nil {
			return err
		}
		u.SetUnlinkOnClose(false) // the path may refer to another file by then
		l = u
		return os.Chmod(path, 0o600)
	})
	if err != nil && l != nil {
		l.Close()
		return nil, err
	}
	return l, err
}

// Dial connects to the socket at path.
func Dial(ctx context.Context, path string) (c net.Conn, err error) {
	err = short(path, func(name string) error {
		c, err = new(net.Dialer).DialContext(ctx, "unix", name)
		return err
	})
	return c, err
}
