package main

import (
	"context"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
)

// The Go runtime keeps twice the live heap for minutes after a burst of work. A node returns that memory once it is
// quiet, at the cost of one collection per burst.
const (
	quietInterval = 2 * time.Second
	quietBytes    = 4 << 20  // a quiet node allocates less in one interval
	burstBytes    = 64 << 20 // allocations since the last release that justify another
)

// burstDetector finds the end of a burst from a process's total allocations, read once per interval.
type burstDetector struct{ previous, released uint64 }

func (d *burstDetector) ended(allocated uint64) bool {
	quiet := allocated-d.previous < quietBytes
	if d.previous = allocated; !quiet || allocated-d.released < burstBytes {
		return false
	}
	d.released = allocated
	return true
}

// releaseMemoryAfterBursts runs until ctx is done.
func releaseMemoryAfterBursts(ctx context.Context) {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	var d burstDetector
	for ctxtime.Sleep(ctx, quietInterval) {
		metrics.Read(sample)
		if d.ended(sample[0].Value.Uint64()) {
			debug.FreeOSMemory()
		}
	}
}
