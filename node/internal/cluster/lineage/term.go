package lineage

import (
	"time"

	"github.com/quorate/quorate/ledger"
)

// Two restores of one backup share nothing but the clock, so the first term is the
// number of ticks since a fixed date. A shard averages far fewer than one election per
// tick, so the clock stays ahead of every term that an earlier restore has reached.
const (
	originMillis = 1735689600000 // 2025-01-01 UTC
	tickMillis   = 250
	// maxClockTerm keeps epochs exact in JavaScript numbers. The clock reaches it in 2090.
	maxClockTerm = 1<<(53-ledger.EpochTermShift) - 1<<28

	fallbackGap  = 1 << 20 // more elections than a shard sees in its life
	fallbackSpan = 1 << 24 // ticks: 48 days

	// Headroom is the least time that a restore takes. It lets the clock pass the
	// terms of the new cluster's first elections.
	Headroom = time.Second
)

// FirstTerm returns the first term of a shard restored at now from a source that had
// reached the term highest at the time taken. If the clock is evidently wrong, ordered
// is false: the term is still above the source's, but may be below another restore's.
func FirstTerm(highest uint64, taken, now time.Time) (term uint64, ordered bool) {
	ticks := uint64((now.UnixMilli() - originMillis) / tickMillis) // huge before the origin
	if ticks > max(highest, fallbackGap) && ticks <= maxClockTerm && !now.Before(taken) {
		return ticks, true
	}
	return highest + fallbackGap + ticks%fallbackSpan, false
}
