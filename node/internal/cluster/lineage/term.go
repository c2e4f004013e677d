package lineage

import (
	"time"

	"github.com/quorate/quorate/ledger/task"
)

// Two restores of one backup cannot coordinate except through the clock, so a restored shard's first raft
// term is the number of ticks since a fixed date. A shard averages far fewer than one election per tick, so
// this number stays above every term that an earlier restore has reached.
const (
	originMillis = 1735689600000 // 2025-01-01 UTC
	tickMillis   = 250
	// maxClockTerm keeps epochs exact in JavaScript numbers. The clock reaches it in 2090.
	maxClockTerm = 1<<(53-task.EpochTermShift) - 1<<28

	fallbackGap  = 1 << 20 // more elections than a shard sees in its life
	fallbackSpan = 1 << 24 // ticks: 48 days

	// Headroom is the minimum duration of a restore. During that time the tick count overtakes the terms of
	// the new cluster's first elections.
	Headroom = time.Second
)

// FirstTerm returns the first raft term of a restored shard. Its arguments are the source's highest term, the
// time at which the source was captured, and the current time. If the clock is evidently wrong, the result
// ordered is false: the term is still above the source's, but may be below another restore's.
func FirstTerm(highest uint64, taken, now time.Time) (term uint64, ordered bool) {
	ticks := uint64((now.UnixMilli() - originMillis) / tickMillis) // wraps to a huge value if now is before originMillis
	if ticks > max(highest, fallbackGap) && ticks <= maxClockTerm && !now.Before(taken) {
		return ticks, true
	}
	return highest + fallbackGap + ticks%fallbackSpan, false
}
