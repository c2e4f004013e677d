//go:build !linux && !darwin

package hostclock

import "time"

// suspendedTime returns 0: on this platform, only the system clock shows a suspend.
func suspendedTime() time.Duration { return 0 }
