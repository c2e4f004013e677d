package hostmemory

import "golang.org/x/sys/unix"

func physical() int64 {
	bytes, _ := unix.SysctlUint64("hw.memsize") // 0 after an error
	return int64(bytes)
}
