package clock

import "time"

// The wall clocks can be behind the ledger, after a boot without a battery clock or the correction of a clock
// that was ahead. A node cannot tell which of the two times is right. Ledger time then follows the floor, which
// continues from the newest timestamp and runs slightly slow, so that the wall clocks eventually catch up.

const (
	floorSlowdown = 100 // the floor loses one part in this many
	// maxDowntime is the longest time between the ledger's newest timestamp and a start that is accepted as
	// downtime. A longer one may be a wrong clock, and is recorded as a jump.
	maxDowntime = int64(24 * time.Hour / time.Millisecond)
	// A request may be this old when it arrives.
	requestSlack = int64(time.Hour / time.Millisecond)
)

// updateFloor returns the floor's offset at the given Steady time. The caller must hold mu.
func (c *Clock) updateFloor(now time.Time) int64 {
	if lost := now.Sub(c.mu.floorAt).Milliseconds() / floorSlowdown; lost > 0 {
		c.mu.floor, c.mu.floorAt = c.mu.floor-lost, c.mu.floorAt.Add(time.Duration(lost*floorSlowdown)*time.Millisecond)
	}
	if newest := c.newest.Load(); newest != 0 {
		c.mu.floor = max(c.mu.floor, newest-now.UnixMilli())
	}
	return c.mu.floor
}

// Observe records the time of a local replica after it was loaded or applied an entry. The flag local means that this
// process chose that time. It takes no lock in the common case.
func (c *Clock) Observe(millis int64, local bool) Changes {
	newest := c.newest.Load()
	for millis > newest && !c.newest.CompareAndSwap(newest, millis) {
		newest = c.newest.Load()
	}
	if millis <= newest {
		return Changes{}
	}
	now := c.Now().UnixMilli()
	if newest != 0 && millis < now+Tolerance && (local || millis >= c.jumpEnd.Load()) {
		return Changes{}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if newest == 0 && !local {
		c.addJump(jump{from: millis, to: now, atStart: true})
	}
	if !local {
		c.shortenJumps(millis)
	}
	return c.updateOffset()
}

// updateGap records how far the given offset is ahead of every known wall clock. The caller must hold mu.
func (c *Clock) updateGap(ahead int64) {
	latest := c.mu.shows
	for _, p := range c.mu.peers {
		latest = max(latest, p.observed())
	}
	if ahead-latest < Tolerance {
		latest = ahead
	}
	c.gap.Store(ahead - latest)
}

// Gap returns how far ledger time is ahead of the wall clocks of all nodes. It is 0 in normal operation.
func (c *Clock) Gap() time.Duration { return time.Duration(c.gap.Load()) * time.Millisecond }

// Wall returns the time by the cluster's wall clocks. Other systems compare it with their own clocks.
func (c *Clock) Wall() time.Time { return c.Now().Add(-c.Gap()) }

// LedgerMillis converts a time in a request to ledger time. While there is a gap, it assumes that the caller's
// clock agrees with the nodes' clocks, so that "in one hour" stays one hour. The exception is a time close to
// ledger time when the gap exceeds a day: then the nodes' clocks are probably the wrong ones. That does not apply if the
// ledger skipped the present time, which shows that a clock was ahead earlier.
func (c *Clock) LedgerMillis(t time.Time) int64 {
	millis, gap := t.UnixMilli(), c.gap.Load()
	if gap > maxDowntime {
		if in := millis - c.Now().UnixMilli(); in > -requestSlack && in < gap && !c.skipped(c.Wall().UnixMilli()) {
			return millis
		}
	}
	return millis + gap
}

// earliestDate is the start of the year 2000, in ms. A clock that shows less has never been set.
const earliestDate = 946_684_800_000

// Behind reports whether the wall clocks are evidently wrong, so that ledger time lags by an unknown amount.
func (c *Clock) Behind() bool {
	return c.gap.Load() > maxDowntime || c.Now().UnixMilli() < earliestDate
}
