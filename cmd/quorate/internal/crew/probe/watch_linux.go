package probe

import (
	"encoding/binary"
	"errors"
	"maps"
	"path"
	"strings"
	"syscall"
)

// bytecodeDir has the files that Python opens instead of unchanged sources.
const bytecodeDir = "__pycache__"

// watch calls during, and returns those of root's files that any process opened meanwhile. It returns nil if
// a limit of inotify was reached.
func watch(root string, files []string, during func()) map[string]bool {
	fd, err := syscall.InotifyInit1(syscall.IN_CLOEXEC | syscall.IN_NONBLOCK)
	if err != nil {
		during()
		return nil
	}
	defer syscall.Close(fd)
	wanted, dirs := map[string]bool{}, map[string]bool{}
	for _, f := range files {
		wanted[f] = true
		dirs[path.Dir(f)] = true
		dirs[path.Join(path.Dir(f), bytecodeDir)] = true
	}
	watched, complete := map[uint32]string{}, true
	for dir := range dirs {
		if id, err := syscall.InotifyAddWatch(fd, path.Join(root, dir), syscall.IN_OPEN); err == nil {
			watched[uint32(id)] = dir
		} else if errors.Is(err, syscall.ENOSPC) {
			complete = false
		}
	}
	during()
	if !complete {
		return nil
	}
	opened := drain(fd, watched)
	maps.DeleteFunc(opened, func(f string, _ bool) bool { return !wanted[f] })
	return opened
}

// drain returns the files of the queued events, or nil if events were lost.
func drain(fd int, watched map[uint32]string) map[string]bool {
	for id := range watched {
		_, _ = syscall.InotifyRmWatch(fd, id) // so that the queue ends; the directory may be gone
	}
	opened := map[string]bool{}
	buf := make([]byte, 64<<10)
	for {
		n, err := syscall.Read(fd, buf)
		if errors.Is(err, syscall.EAGAIN) {
			return opened
		} else if err != nil {
			return nil
		}
		for event := buf[:n]; len(event) > 0; { // watch, mask, cookie, length and name
			if binary.NativeEndian.Uint32(event[4:])&syscall.IN_Q_OVERFLOW != 0 {
				return nil
			}
			end := syscall.SizeofInotifyEvent + binary.NativeEndian.Uint32(event[12:])
			dir := watched[binary.NativeEndian.Uint32(event)]
			name := strings.TrimRight(string(event[syscall.SizeofInotifyEvent:end]), "\x00")
			if path.Base(dir) == bytecodeDir {
				module, _, _ := strings.Cut(name, ".")
				name = "../" + module + ".py"
			}
			opened[path.Join(dir, name)] = true
			event = event[end:]
		}
	}
}
