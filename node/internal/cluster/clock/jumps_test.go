package clock

import (
	"testing"
	"time"
)

// A new replica takes the age of the log's first entry for a jump, which the later entries disprove.
func TestReplayKeepsRecordedSteps(t *testing.T) {
	const minute, day = 60_000, 24 * 3_600_000
	now := time.Now()
	c, end := New(func() time.Time { return now }), now.UnixMilli()
	from, to := end-2*day-minute, end-minute
	c.Observe(from, false)
	c.RecordStep(from, to)
	c.Observe(to, false)
	c.Observe(end-Tolerance-1, false)
	if got := c.RecentJumps(day); got < 2*day || !c.skipped(end-day) {
		t.Errorf("retention is extended by %d ms, want two days", got)
	}
}
