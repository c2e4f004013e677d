//go:build !linux && !darwin

package clock

import "time"

// suspendedTime returns 0: on this platform, a suspend looks like a clock correction.
func suspendedTime() time.Duration { return 0 }
