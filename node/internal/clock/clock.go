package clock

import (
	"encoding/binary"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Clock tells the time that goes into the ledger. A stamp that is a day ahead
// ends every deadline of that day and forgets what was kept for one, for
// everybody and for good, because the ledger's time never goes back. So no clock
// is believed at once, or alone:
//
//   - What only lasts (leases, silence, patience) is measured by steady, which no
//     setting of a clock touches. It stands while the machine sleeps.
//   - The ledger's time is steady and a correction. When the own clock is set,
//     the ledger's time goes on as before; what the clock shows counts when it has
//     shown it for holdsFor.
//   - A node goes by the middle one of the clocks it knows, its own among them; by
//     the earlier of two, since time that stands still does less harm than time
//     that is over. A clock is known by how far it is ahead of steady, so what was
//     heard of the peers' stays right when the own one is set.
//   - A node that knows no other stamps everything itself. When its clock was set
//     back, its time goes on at half speed until the clock has caught up: if it
//     stood still, so would every delay.
type Clock struct {
	own    func() time.Time
	Steady func() time.Time
	Ahead  atomic.Int64 // milliseconds that the ledger's time is ahead of steady
	mu     struct {
		sync.Mutex
		peers  map[uint64][2]int64 // how far each is ahead of steady, as heard last and before
		own    int64               // how far the own one is, as believed
		shows  int64               // and by what it shows,
		since  time.Time           // since then
		looked time.Time
		told   int64  // apart, as it was logged
		leaps  []leap // oldest first
	}
}

// leap is when ahead became larger by more than clocks may differ.
type leap struct {
	at     time.Time // steady
	before int64
}

// news is what follows from a look at the clocks.
type news struct {
	set   time.Duration // the own clock was set by so much since the last look, or the machine slept
	Moved bool          // the ledger's time leapt ahead: what waits for it may be due
	apart bool          // how far it is from the own clock is another
}

const (
	Tolerance  = 2000             // ms: clocks that differ by less are left alone
	Interval   = 10 * time.Second // between two notices of the own clock
	holdsFor   = 30 * time.Second // that a clock has to show another time
	clockSlack = 50               // ms: by less it shows the same time
	clockLeaps = 64               // that are remembered: a machine that sleeps every night makes one a day
)

// New goes by this node's own clock until it hears of others.
func New(own func() time.Time) *Clock { return newClockOf(own, steadied(own)) }

func newClockOf(own, steady func() time.Time) *Clock {
	c := &Clock{own: own, Steady: steady}
	c.mu.peers, c.mu.since = map[uint64][2]int64{}, steady()
	c.mu.looked = c.mu.since
	return c
}

// steadied begins as a clock does and goes on by the system's monotonic one. A
// clock that stands still is moved by hand, in a test: that is steady enough.
func steadied(own func() time.Time) func() time.Time {
	origin := time.Now()
	for first := own(); own().Equal(first); {
		if time.Since(origin) > standsStill {
			return own
		}
		time.Sleep(time.Millisecond) // virtual time advances only during a wait
	}
	began := own().Add(-time.Since(origin))
	return func() time.Time { return began.Add(time.Since(origin)) }
}

const standsStill = 20 * time.Millisecond // longer than between two ticks of any system's clock

// Now is the ledger's time.
func (c *Clock) Now() time.Time {
	return c.Steady().Add(time.Duration(c.Ahead.Load()) * time.Millisecond)
}

// Notice tells peers what the own clock shows, as far as that is believed.
func (c *Clock) Notice() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return binary.LittleEndian.AppendUint64(nil, uint64(c.Steady().UnixMilli()+c.mu.own))
}

// Heard takes a peer's notice.
func (c *Clock) Heard(peer uint64, notice []byte) news {
	if len(notice) != 8 {
		return news{}
	}
	ahead := int64(binary.LittleEndian.Uint64(notice)) - c.Steady().UnixMilli()
	c.mu.Lock()
	defer c.mu.Unlock()
	last, ok := c.mu.peers[peer]
	if !ok {
		last[0] = ahead
	}
	c.mu.peers[peer] = [2]int64{ahead, last[0]}
	return c.settle(0)
}

// Forget leaves a node out that was removed.
func (c *Clock) Forget(peer uint64) news {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.mu.peers, peer)
	return c.settle(0)
}

// Look compares the own clock with the steady one.
func (c *Clock) Look() (news news) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.Steady()
	own := c.own()
	now := c.Steady()
	if now.Sub(before) > clockSlack*time.Millisecond/2 {
		return news // this process was put aside in between
	}
	shows := own.UnixMilli() - now.UnixMilli()
	set := shows - c.mu.shows
	if max(set, -set) > clockSlack {
		c.mu.shows, c.mu.since = shows, now
	} else if now.Sub(c.mu.since) >= holdsFor {
		c.mu.own = c.mu.shows
	}
	passed := now.Sub(c.mu.looked)
	c.mu.looked = now
	if news = c.settle(passed); max(set, -set) > Tolerance {
		news.set = time.Duration(set) * time.Millisecond
	}
	return news
}

// settle finds the middle clock, some time after the last look. Call with the lock
// held.
func (c *Clock) settle(passed time.Duration) (news news) {
	all := []int64{c.mu.own}
	for _, p := range c.mu.peers {
		all = append(all, max(p[0], p[1])) // a notice that was long on its way makes its sender look behind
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
		c.noteLeap(was)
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

// near says that two clocks do not differ by much.
func near(a, b int64) bool { return max(a-b, b-a) < Tolerance }

// noteLeap is called with the lock held, before ahead grows.
func (c *Clock) noteLeap(was int64) {
	l := c.mu.leaps
	if len(l) == clockLeaps { // the two oldest become one
		l[1].before = min(l[0].before, l[1].before)
		l = slices.Delete(l, 0, 1)
	}
	c.mu.leaps = append(l, leap{c.mu.looked, was})
}

// Leapt is how much of the last so many milliseconds of the ledger's time never
// passed here: clocks were set right, or the machine slept. What is kept for a
// time is kept for so much longer.
func (c *Clock) Leapt(millis int64) int64 {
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

// Apart is how far the ledger's time is ahead of the own clock, if it is believed.
func (c *Clock) Apart() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Duration(c.Ahead.Load()-c.mu.own) * time.Millisecond
}

// Tell logs what an operator may want to know.
func (c *Clock) Tell(log *slog.Logger, news news) {
	if news.set != 0 {
		log.Info("this node's clock was set, or the machine slept: the ledger's time goes on, and follows when that has lasted",
			"layer", "L5", "by", news.set.String(), "for", holdsFor.String())
	}
	if !news.apart {
		return
	}
	if off := -c.Apart(); max(off, -off) < Tolerance*time.Millisecond {
		log.Info("this node's clock agrees with its peers' again", "layer", "L5")
	} else {
		log.Warn("this node's clock is not its peers': the ledger goes by theirs; set it", "layer", "L5", "ahead", off.String())
	}
}
