package shard

import "fmt"

// ClockStep moves a shard's ledger time forward to ToMillis, after a clock correction or a suspend. The
// skipped time does not count against durations that are running, because their holders measure them with
// their own clocks: reservations, fleet leader terms, message lifetimes, retry delays and the time for which a
// former holder may still perform an effect. Submitted deadlines and start times stay as they are.
//
// The leader proposes it in an entry that has the time before the step. A repeated command has no effect.
// Since format 3.
type ClockStep struct{ ToMillis int64 }

// SkippedTime is an interval of ledger time that a [ClockStep] skipped.
type SkippedTime struct{ FromMillis, ToMillis int64 }

// Millis returns the length of the interval.
func (s SkippedTime) Millis() int64 { return s.ToMillis - s.FromMillis }

// Postpone adds the skipped time to an expiry that has not passed, and reports whether it did.
func (s SkippedTime) Postpone(end *int64) bool {
	if *end <= s.FromMillis {
		return false
	}
	*end += s.Millis()
	return true
}

// Detail returns the text for the step's audit record.
func (s SkippedTime) Detail() string {
	return fmt.Sprintf("the clock moved forward by %d ms", s.Millis())
}
