package harness

import (
	"bytes"
	"fmt"
	"time"
)

// The sites workload.
const (
	SiteUploads        = 100_000
	SiteCountedUploads = 10_000 // the largest backlog whose bytes are counted
	SitePayloadBytes   = 128
	SiteSamples        = 200    // tasks that cross one at a time
	SiteBatchReadings  = 60     // a minute, as in docs/examples/go/readings
	SiteBatches        = 10_000 // the largest backlog of such batches; about a week

	// SitePoll is the duration of an idle link's long poll.
	SitePoll = 55 * time.Second
	// SiteSettle covers the 90 s in which a link still compares often, and the minute until it stops probing spare connections.
	SiteSettle = 150 * time.Second
)

// Readings returns one reading, or a JSON array of n.
func Readings(n int) []byte {
	if n == 1 {
		return RandomJSON(SitePayloadBytes)
	}
	readings := make([][]byte, n)
	for i := range readings {
		readings[i] = RandomJSON(SitePayloadBytes)
	}
	return fmt.Appendf(nil, "[%s]", bytes.Join(readings, []byte(",")))
}

// SettleBefore returns the pause before an idle period is measured. A short trial gets a short pause.
func SettleBefore(idle time.Duration) time.Duration { return min(idle, SiteSettle) }
