//go:build unix

package limiter

import (
	"math"
	"syscall"
)

// maxFiles returns the process's limit on open file descriptors.
func maxFiles() int {
	var l syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l) != nil || l.Cur > math.MaxInt32 {
		return math.MaxInt32
	}
	return int(l.Cur)
}
