//go:build !unix

package limiter

import "math"

// maxFiles returns the process's limit on open file descriptors.
func maxFiles() int { return math.MaxInt32 }
