package hostclock

import (
	"context"
	"sync/atomic"
	"time"
)

const (
	minJump = 100 * time.Millisecond // a smaller difference may be a delay between two readings
	maxJump = 366 * 24 * time.Hour   // outlasts any lease, and keeps sums from overflowing
)

// sample is the state after a jump.
type sample struct {
	systemOffset time.Duration // how far the system clock has moved ahead of the monotonic clock
	suspended    time.Duration
	skipped      time.Duration
}

var (
	origin = time.Now()
	latest atomic.Pointer[sample]

	emulatedOffset, emulatedSuspend atomic.Int64 // see Emulate
)

func init() { latest.Store(&sample{suspended: suspendedTime()}) }

// Skipped returns the total time for which the host may have been suspended since the process started. It never
// decreases. Without a jump it makes no system call.
func Skipped() time.Duration {
	for {
		last := latest.Load()
		now := time.Now()
		offset := now.Round(0).Sub(origin) - now.Sub(origin) + time.Duration(emulatedOffset.Load())
		jump := offset - last.systemOffset
		if jump.Abs() < minJump {
			return last.skipped
		}
		next := &sample{systemOffset: offset, suspended: suspendedTime() + time.Duration(emulatedSuspend.Load())}
		next.skipped = last.skipped + min(max(jump, next.suspended-last.suspended, 0), maxJump)
		if latest.CompareAndSwap(last, next) {
			return next.skipped
		}
	}
}

// Emulate shifts the clocks that Skipped reads, as if the host had been suspended and its system clock had been set.
// It is for tests that do not run in parallel.
func Emulate(suspend, step time.Duration) {
	emulatedSuspend.Add(int64(suspend))
	emulatedOffset.Add(int64(suspend + step))
}

// LeaseKey is the context key of a handler's lease.
type LeaseKey struct{}

// LeaseInDoubt reports whether the lease of the handler that was given ctx may have ended during a suspend. It does not block.
func LeaseInDoubt(ctx context.Context) bool {
	lease, ok := ctx.Value(LeaseKey{}).(interface{ InDoubt() bool })
	return ok && lease.InDoubt()
}
