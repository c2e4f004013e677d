package clock

import "time"

// Calendar returns the best estimate of the real date and time, for cron schedules. That is the time of the wall
// clocks, unless they are so far behind the ledger that [Clock.LedgerMillis] distrusts them too. It may go back.
func (c *Clock) Calendar() time.Time {
	c.mu.Lock() // the offset and the gap change together
	now, gap := c.Now().Round(0), c.Gap()
	c.mu.Unlock()
	if wall := now.Add(-gap); gap.Milliseconds() <= maxDowntime || c.skipped(wall.UnixMilli()) {
		return wall
	}
	return now
}
