//go:build linux || darwin

package hostclock

import (
	"time"

	"golang.org/x/sys/unix"
)

// suspendedTime returns how long the machine has been suspended since it booted, or 0 if that is unknown.
func suspendedTime() time.Duration {
	var total, awake unix.Timespec
	if unix.ClockGettime(totalClock, &total) != nil || unix.ClockGettime(awakeClock, &awake) != nil {
		return 0
	}
	return time.Duration(total.Nano() - awake.Nano())
}
