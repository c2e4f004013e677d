package clock

import (
	"encoding/binary"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Clock provides the timestamps that are written to the ledger. Ledger time never goes back, so one
// timestamp that is a day ahead would permanently expire a day of deadlines and retained data
// across the cluster. Clock therefore never trusts a single wall clock or a sudden change:
//
//   - Durations (leases, inactivity, timeouts) use Steady, a monotonic clock that ignores wall
//     clock changes and stops while the machine is suspended.
//   - Ledger time is Steady plus an offset. A change to the local wall clock takes effect only
//     after it has persisted for settleTime.
//   - A node follows the median of the clocks it knows, including its own. Of two middle values it
//     takes the earlier, because running late does less harm than expiring things early. Clocks are
//     stored as offsets from Steady, so peer readings stay valid when the local wall clock changes.
//   - On a node without peers, setting the wall clock back makes ledger time run at half speed
//     until the wall clock catches up. Stopping it would stall every delay.
type Clock struct {
	own    func() time.Time
	Steady func() time.Time
	Ahead  atomic.Int64 // offset of ledger time from Steady, in ms
	mu     struct {
		sync.Mutex
		peers  map[uint64][2]int64 // each peer's latest and previous offset from Steady
		own    int64               // accepted offset of the local wall clock
		shows  int64               // observed offset of the local wall clock
		since  time.Time           // when the observed offset last changed
		looked time.Time
		told   int64  // skew that was last logged
		leaps  []jump // oldest first
	}
}

// jump records an increase of Ahead by at least Tolerance.
type jump struct {
	at     time.Time // Steady time
	before int64
}

// changes describes the changes found by a clock update.
type changes struct {
	set   time.Duration // size of a local wall clock step or suspend since the last check
	Moved bool          // ledger time moved forward, so timers may be due
	apart bool          // the skew between ledger time and the local wall clock changed
}

const (
	Tolerance  = 2000             // skew in ms below which no correction is made
	Interval   = 10 * time.Second // interval between clock notifications to peers
	settleTime = 30 * time.Second // how long a wall clock change must persist
	clockSlack = 50               // changes up to this many ms are ignored
	maxJumps   = 64               // jumps retained; a machine that is suspended nightly adds one a day
)

// New returns a Clock that follows the given local wall clock until it receives readings from peers.
func New(own func() time.Time) *Clock { return newClockOf(own, monotonic(own)) }

func newClockOf(own, steady func() time.Time) *Clock {
	c := &Clock{own: own, Steady: steady}
	c.mu.peers, c.mu.since = map[uint64][2]int64{}, steady()
	c.mu.looked = c.mu.since
	return c
}

// monotonic returns a monotonic clock that starts at the given wall clock's current time. A wall clock that
// does not advance is assumed to be a manual test clock and is returned unchanged.
func monotonic(own func() time.Time) func() time.Time {
	origin := time.Now()
	for first := own(); own().Equal(first); {
		if time.Since(origin) > maxClockResolution {
			return own
		}
		time.Sleep(time.Millisecond) // virtual time advances only during a wait
	}
	began := own().Add(-time.Since(origin))
	return func() time.Time { return began.Add(time.Since(origin)) }
}

const maxClockResolution = 20 * time.Millisecond // longer than any system clock's resolution

// Now returns the ledger time.
func (c *Clock) Now() time.Time {
	return c.Steady().Add(time.Duration(c.Ahead.Load()) * time.Millisecond)
}

// Notice encodes the accepted local wall clock time for sending to peers.
func (c *Clock) Notice() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return binary.LittleEndian.AppendUint64(nil, uint64(c.Steady().UnixMilli()+c.mu.own))
}

// RecordPeer records a peer's clock notification.
func (c *Clock) RecordPeer(peer uint64, notice []byte) changes {
	if len(notice) != 8 {
		return changes{}
	}
	ahead := int64(binary.LittleEndian.Uint64(notice)) - c.Steady().UnixMilli()
	c.mu.Lock()
	defer c.mu.Unlock()
	last, ok := c.mu.peers[peer]
	if !ok {
		last[0] = ahead
	}
	c.mu.peers[peer] = [2]int64{ahead, last[0]}
	return c.updateOffset(0)
}

// RemovePeer discards the readings of a removed node.
func (c *Clock) RemovePeer(peer uint64) changes {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.mu.peers, peer)
	return c.updateOffset(0)
}

// Check compares the local wall clock with Steady and updates the offset.
func (c *Clock) Check() (news changes) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.Steady()
	own := c.own()
	now := c.Steady()
	if now.Sub(before) > clockSlack*time.Millisecond/2 {
		return news // the goroutine was descheduled between the two readings
	}
	shows := own.UnixMilli() - now.UnixMilli()
	set := shows - c.mu.shows
	if max(set, -set) > clockSlack {
		c.mu.shows, c.mu.since = shows, now
	} else if now.Sub(c.mu.since) >= settleTime {
		c.mu.own = c.mu.shows
	}
	passed := now.Sub(c.mu.looked)
	c.mu.looked = now
	if news = c.updateOffset(passed); max(set, -set) > Tolerance {
		news.set = time.Duration(set) * time.Millisecond
	}
	return news
}

// updateOffset moves Ahead to the median offset. The parameter passed is the time since the last Check. The
// caller must hold mu.
func (c *Clock) updateOffset(passed time.Duration) (news changes) {
	all := []int64{c.mu.own}
	for _, p := range c.mu.peers {
		all = append(all, max(p[0], p[1])) // a delayed notification makes the sender appear slow
	}
	slices.Sort(all)
	was, middle := c.Ahead.Load(), all[(len(all)-1)/2]
	switch {
	case near(middle, c.mu.own):
		middle = c.mu.own
	case near(middle, was):
		middle = was
	}
	if len(all) == 1 {
		middle = max(middle, was-passed.Milliseconds()/2)
	}
	if middle > was && !near(middle, was) {
		c.recordJump(was)
	}
	c.Ahead.Store(middle)
	apart := middle - c.mu.own
	if near(apart, 0) {
		apart = 0
	}
	if len(all) > 1 && (!near(apart, c.mu.told) || apart == 0 && c.mu.told != 0) {
		c.mu.told, news.apart = apart, true
	}
	news.Moved = middle > was
	return news
}

// near reports whether two offsets differ by less than Tolerance.
func near(a, b int64) bool { return max(a-b, b-a) < Tolerance }

// recordJump records a forward jump. Call it before increasing Ahead, with mu held.
func (c *Clock) recordJump(was int64) {
	l := c.mu.leaps
	if len(l) == maxJumps { // merge the two oldest
		l[1].before = min(l[0].before, l[1].before)
		l = slices.Delete(l, 0, 1)
	}
	c.mu.leaps = append(l, jump{c.mu.looked, was})
}

// RecentJumps returns how far ledger time jumped forward during the last millis milliseconds, because of
// clock corrections or a suspend. Callers extend retention periods by this amount.
func (c *Clock) RecentJumps(millis int64) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, ahead := c.Steady(), c.Ahead.Load()
	least := ahead
	for _, l := range c.mu.leaps {
		if now.Sub(l.at).Milliseconds() <= millis {
			least = min(least, l.before)
		}
	}
	return ahead - least
}

// Skew returns how far ledger time is ahead of the accepted local wall clock time.
func (c *Clock) Skew() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Duration(c.Ahead.Load()-c.mu.own) * time.Millisecond
}

// LogChanges logs wall clock steps and changes in clock skew.
func (c *Clock) LogChanges(log *slog.Logger, news changes) {
	if news.set != 0 {
		log.Info("the system clock changed or the machine was suspended; ledger time will follow if the change persists",
			"layer", "L5", "by", news.set.String(), "for", settleTime.String())
	}
	if !news.apart {
		return
	}
	if off := -c.Skew(); max(off, -off) < Tolerance*time.Millisecond {
		log.Info("this node's clock is back in sync with its peers", "layer", "L5")
	} else {
		log.Warn("this node's clock differs from its peers; the ledger uses their time; synchronize this node's clock", "layer", "L5", "ahead", off.String())
	}
}
