package clock

import (
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Clock provides the timestamps that are written to the ledger. Ledger time never goes back, so one
// timestamp that is a day ahead would permanently expire a day of deadlines across the cluster. Clock
// therefore never trusts a single wall clock or a sudden change:
//
//   - Durations (leases, inactivity, timeouts) use Steady, a monotonic clock that ignores wall
//     clock changes and stops while the machine is suspended.
//   - Ledger time is Steady plus an offset. A change to the local wall clock takes effect only
//     after it has persisted for settleTime.
//   - A node follows the median of the clocks it knows, including its own. Of two middle values it
//     takes the earlier, because running late does less harm than expiring things early. Clocks are
//     stored as offsets from Steady, so peer readings stay valid when the local wall clock changes.
//   - If that median is behind the ledger, ledger time follows the floor instead; see floor.go.
type Clock struct {
	own       func() time.Time
	Steady    func() time.Time
	suspended func() time.Duration // total time that the machine was suspended
	Ahead     atomic.Int64         // offset of ledger time from Steady, in ms

	newest  atomic.Int64 // the latest time of any local replica
	gap     atomic.Int64 // see Gap; in ms
	lead    atomic.Int64 // see Earliest; in ms
	jumpEnd atomic.Int64 // end of the latest jump

	mu struct {
		sync.Mutex
		peers   map[uint64]peerClock
		own     int64     // accepted offset of the local wall clock
		shows   int64     // observed offset of the local wall clock
		since   time.Time // when the observed offset last changed
		agreed  int64     // offset of the median clock
		floor   int64     // lowest offset that keeps ledger time passing, as of floorAt
		floorAt time.Time
		slept   time.Duration // the last result of suspended
		told    int64         // skew that was last logged
		jumps   []jump        // disjoint, oldest first
		steps   []jump        // those that the ledger has recorded, which no later timestamp can disprove
	}
}

// Changes describes the changes found by a clock update.
type Changes struct {
	Moved bool // ledger time jumped forward, so timers may be due
	// Set is the size of a local wall clock step or suspend since the last check.
	Set time.Duration
	// Settled reports that a change of the local wall clock was accepted.
	Settled bool
	// Woke reports that the machine was suspended since the last check.
	Woke  bool
	apart bool // the skew between ledger time and the local wall clock changed
}

const (
	Tolerance  = 2000             // skew in ms below which no correction is made
	Interval   = 10 * time.Second // interval between clock notifications to peers
	settleTime = 30 * time.Second // how long a wall clock change must persist
	clockSlack = 50               // changes up to this many ms are ignored
)

// New returns a Clock that follows the given local wall clock until it receives readings from peers.
func New(own func() time.Time) *Clock { return newClockOf(own, monotonic(own)) }

func newClockOf(own, steady func() time.Time) *Clock {
	c := &Clock{own: own, Steady: steady, suspended: suspendedTime}
	c.mu.slept = c.suspended()
	c.mu.peers, c.mu.since = map[uint64]peerClock{}, steady()
	c.mu.floor, c.mu.floorAt = math.MinInt64/2, c.mu.since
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

// System returns the local wall clock's current reading, for comparison with times from outside the cluster,
// such as the validity period of an operator's certificate.
func (c *Clock) System() time.Time { return c.own() }

// Check compares the local wall clock with Steady and updates the offset.
func (c *Clock) Check() (news Changes) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.Steady()
	own := c.own()
	now := c.Steady()
	if now.Sub(before) > clockSlack*time.Millisecond/2 {
		return news // the goroutine was descheduled between the two readings
	}
	shows, accepted := own.UnixMilli()-now.UnixMilli(), c.mu.own
	set := shows - c.mu.shows
	if max(set, -set) > clockSlack {
		c.mu.shows, c.mu.since = shows, now
	} else if now.Sub(c.mu.since) >= settleTime {
		c.mu.own = c.mu.shows
	}
	if news = c.updateOffset(); !near(set, 0) {
		news.Set = time.Duration(set) * time.Millisecond
	}
	news.Settled = !near(accepted, c.mu.own)
	if news.Set > 0 {
		slept := c.suspended()
		news.Woke = slept-c.mu.slept > news.Set/2
		c.mu.slept = slept
	}
	return news
}

// median returns the offset of the median clock. The caller must hold mu.
func (c *Clock) median() int64 {
	all := []int64{c.mu.own}
	for _, p := range c.mu.peers {
		all = append(all, p.offset())
	}
	slices.Sort(all)
	switch middle := all[(len(all)-1)/2]; {
	case near(middle, c.mu.own):
		return c.mu.own
	case near(middle, c.mu.agreed):
		return c.mu.agreed
	default:
		return middle
	}
}

// updateOffset moves Ahead to the median offset or the floor. The caller must hold mu.
func (c *Clock) updateOffset() (news Changes) {
	now, was := c.Steady(), c.Ahead.Load()
	onFloor := was > c.mu.agreed
	c.mu.agreed = c.median()
	next, floor := c.mu.agreed, c.updateFloor(now)
	if floor > next && (onFloor || !near(floor, next)) {
		next = floor
	}
	switch steady := now.UnixMilli(); {
	case near(next, was):
	case next < was:
		c.cutJumps(steady + next)
	case next == c.mu.agreed:
		c.addJump(jump{from: max(steady+max(was, floor), c.newest.Load()), to: steady + next})
	}
	c.Ahead.Store(next)
	c.updateGap(next)
	c.updateLead(next)
	apart := next - c.mu.own
	if near(apart, 0) {
		apart = 0
	}
	if told := c.mu.told; max(apart-told, told-apart) >= Tolerance+max(told, -told)/2 || apart == 0 && told != 0 {
		c.mu.told, news.apart = apart, true
	}
	news.Moved = next > was+clockSlack
	return news
}

// near reports whether two offsets differ by less than Tolerance.
func near(a, b int64) bool { return max(a-b, b-a) < Tolerance }

// Skew returns how far ledger time is ahead of the accepted local wall clock time.
func (c *Clock) Skew() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Duration(c.Ahead.Load()-c.mu.own) * time.Millisecond
}

// LogChanges logs wall clock steps and changes in clock skew.
func (c *Clock) LogChanges(log *slog.Logger, news Changes) {
	if news.Set != 0 {
		log.Info("the system clock changed or the machine was suspended; ledger time will follow if the change persists",
			"layer", "L5", "by", news.Set.String(), "for", settleTime.String())
	}
	switch {
	case !news.apart:
	case c.Skew().Abs() < Tolerance*time.Millisecond:
		log.Info("this node's clock is back in sync with ledger time", "layer", "L5")
	case c.Gap() > 0:
		log.Warn("the system clock is behind the ledger's newest timestamp; ledger time continues from that timestamp; see quorate doctor", "layer", "L5", "behind", c.Gap().String())
	default:
		log.Warn("this node's clock differs from its peers; the ledger uses their time; synchronize this node's clock", "layer", "L5", "ahead", (-c.Skew()).String())
	}
}
