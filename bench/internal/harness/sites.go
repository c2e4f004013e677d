package harness

import "time"

// The sites workload.
const (
	SiteUploads        = 100_000
	SiteCountedUploads = 10_000 // the largest backlog whose bytes are counted
	SitePayloadBytes   = 128
	SiteSamples        = 200 // tasks that cross one at a time

	// SitePoll is the duration of an idle link's long poll.
	SitePoll = 55 * time.Second
	// SiteSettle covers the 90 s in which a link still compares often, and the minute until it stops probing spare connections.
	SiteSettle = 150 * time.Second
)

// SettleBefore returns the pause before an idle period is measured. A short trial gets a short pause.
func SettleBefore(idle time.Duration) time.Duration { return min(idle, SiteSettle) }
