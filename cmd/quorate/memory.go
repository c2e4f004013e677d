package main

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
)

// The Go runtime keeps twice the live heap for minutes after a burst of work. A node returns that memory once it is
// quiet, at the cost of two collections per burst.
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

// minGCPercent bounds the cost of marking a backlog's index.
const minGCPercent = 15

// indexPercent is the share of Node.BacklogBytes that counts for GOGC. That estimate is high, so all of it would make
// a node collect often while its backlog is still small.
const indexPercent = 75

// gcPercent returns the GOGC that reserves no room for garbage on behalf of a backlog's index, which produces none.
func gcPercent(live, backlog uint64) int {
	return max(100-int(100*min(backlog, live)/max(live, 1)), minGCPercent)
}

// manageMemory runs until ctx is done. It polls, because the runtime has no event for the end of an allocation burst.
func manageMemory(ctx context.Context, backlogBytes func() int64) {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}}
	var d burstDetector
	percent := 100
	for running := true; running; running = ctxtime.Sleep(ctx, quietInterval) {
		metrics.Read(sample)
		index := uint64(backlogBytes()) * indexPercent / 100
		if want := gcPercent(sample[1].Value.Uint64(), index); want != percent && os.Getenv("GOGC") == "" {
			percent = want
			debug.SetGCPercent(percent)
		}
		if d.ended(sample[0].Value.Uint64()) {
			runtime.GC() // pooled buffers survive one collection
			debug.FreeOSMemory()
		}
	}
}
