package clock

import (
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/testseed"
)

// machineClock simulates a machine whose wall clock can be stepped.
type machineClock struct {
	wall, steady time.Time
	clock        *Clock
}

func newMachineClock(at time.Time, off time.Duration) *machineClock {
	m := &machineClock{wall: at.Add(off), steady: at.Add(off)}
	m.clock = newClockOf(func() time.Time { return m.wall }, func() time.Time { return m.steady })
	return m
}

func (m *machineClock) awake(d time.Duration)  { m.wall, m.steady = m.wall.Add(d), m.steady.Add(d) }
func (m *machineClock) asleep(d time.Duration) { m.wall = m.wall.Add(d) }
func (m *machineClock) set(by time.Duration)   { m.wall = m.wall.Add(by) }

// looks reads the clock every half second for d.
func (m *machineClock) looks(d time.Duration) (moved bool) {
	for ; d > 0; d -= 500 * time.Millisecond {
		m.awake(500 * time.Millisecond)
		moved = m.clock.Check().Moved || moved
	}
	return moved
}

// A single node has no peers to check its clock against.
func TestClockOfLoneNode(t *testing.T) {
	const day = 24 * time.Hour
	start := time.Unix(1_790_000_000, 0)
	m := newMachineClock(start, 0)
	ahead := func() time.Duration { return m.clock.Now().Sub(m.wall).Round(time.Second) }

	m.set(day)
	if m.looks(3*time.Second) || ahead() != -day {
		t.Errorf("a day ahead for three seconds: the ledger goes %v ahead of that", ahead())
	}
	m.set(-day)
	if m.looks(2*settleTime) || ahead() != 0 {
		t.Errorf("set back after three seconds: %v ahead", ahead())
	}
	m.set(day)
	if !m.looks(settleTime+time.Second) || ahead() != 0 {
		t.Errorf("set, and left so: %v ahead", ahead())
	}
	m.looks(3 * time.Second)
	if hour := time.Hour.Milliseconds(); m.clock.RecentJumps(hour) != day.Milliseconds() || m.clock.RecentJumps(1000) != 0 {
		t.Errorf("%d ms did not pass in the last hour, %d in the last second", m.clock.RecentJumps(hour), m.clock.RecentJumps(1000))
	}
	m.asleep(8 * time.Hour)
	if m.looks(time.Second) || ahead() != -8*time.Hour {
		t.Errorf("awake for a second: %v ahead", ahead())
	}
	if !m.looks(settleTime) || ahead() != 0 {
		t.Errorf("awake: %v ahead", ahead())
	}
	m.clock.Observe(m.clock.Now().UnixMilli(), true)
	m.set(-time.Hour)
	if m.looks(time.Second); m.clock.Gap().Round(time.Second) != time.Hour {
		t.Errorf("a second after the clock was set back by an hour, the gap is %v", m.clock.Gap())
	}
	m.looks(settleTime)
	before := m.clock.Now()
	if m.looks(1000 * time.Second); m.clock.Now().Sub(before).Round(time.Second) != 990*time.Second {
		t.Errorf("%v ahead: in 1000 s, ledger time advances by %v", ahead(), m.clock.Now().Sub(before))
	}
	if m.looks(100 * time.Hour); ahead() != 0 || m.clock.Gap() != 0 {
		t.Errorf("the wall clock has not caught up: %v ahead, gap %v", ahead(), m.clock.Gap())
	}
}

const year = 365 * 24 * time.Hour

func TestStartBehindTheLedger(t *testing.T) {
	stamp := time.Unix(1_790_000_000, 0)
	m := newMachineClock(stamp, -year)
	m.clock.Observe(stamp.UnixMilli(), false)
	m.looks(10 * time.Second)
	if passed := m.clock.Now().Sub(stamp); passed != 9900*time.Millisecond {
		t.Errorf("after 10 s, ledger time is %v past the newest timestamp", passed)
	}
	for name, callers := range map[string]time.Time{"the system clock": m.wall, "ledger time": stamp.Add(10 * time.Second)} {
		if in := time.UnixMilli(m.clock.LedgerMillis(callers.Add(time.Hour))).Sub(m.clock.Now()); in.Round(time.Second) != time.Hour {
			t.Errorf("one hour after %s is in %v", name, in)
		}
	}
	peer := newMachineClock(m.wall, 0) // it has no replica with that timestamp
	for _, notice := range m.clock.Notices() {
		peer.clock.RecordPeer(1, notice)
	}
	if !peer.clock.Now().Equal(m.clock.Now()) {
		t.Errorf("the peer's ledger time is %v, want %v", peer.clock.Now(), m.clock.Now())
	}
	m.set(year + time.Hour) // the node was off for an hour
	m.looks(settleTime + time.Second)
	if jumped := time.Duration(m.clock.RecentJumps(60_000)) * time.Millisecond; !m.clock.Now().Equal(m.wall) || jumped.Round(time.Minute) != time.Hour {
		t.Errorf("after the correction: %v from the wall clock, jumped by %v", m.clock.Now().Sub(m.wall), jumped)
	}
}

func TestDelayAsLongAsTheGap(t *testing.T) {
	const week = 7 * 24 * time.Hour
	m := newMachineClock(time.Unix(1_790_000_000, 0), 0)
	m.set(week)
	m.looks(2 * settleTime)
	m.clock.Observe(m.clock.Now().UnixMilli(), true)
	m.set(-week)
	m.looks(2 * settleTime)
	if in := time.UnixMilli(m.clock.LedgerMillis(m.wall.Add(week))).Sub(m.clock.Now()); in.Round(time.Second) != week {
		t.Errorf("a week from now is in %v", in)
	}
}

func TestStartAheadOfTheLedger(t *testing.T) {
	stamp := time.Unix(1_790_000_000, 0)
	for _, x := range []struct{ off, otherShard, jump time.Duration }{
		{time.Hour, 0, 0}, // downtime
		{year, 0, year},
		{year, year - time.Hour, 0}, // only the first shard was idle
	} {
		m := newMachineClock(stamp, x.off)
		m.clock.Observe(stamp.UnixMilli(), false)
		m.clock.Observe(stamp.Add(x.otherShard).UnixMilli(), false)
		if got := m.clock.RecentJumps(60_000); got != x.jump.Milliseconds() {
			t.Errorf("%+v: retention is extended by %d ms", x, got)
		}
		if got := m.clock.Timestamp(stamp.UnixMilli()); got != m.wall.Add(-x.jump).UnixMilli() {
			t.Errorf("%+v: the next timestamp is %v", x, time.UnixMilli(got))
		}
		if got := m.clock.Timestamp(m.wall.UnixMilli()); got != m.wall.UnixMilli() {
			t.Errorf("%+v: after the step, the next timestamp is %v", x, time.UnixMilli(got))
		}
	}
}

func TestLongestJumpsAreKept(t *testing.T) {
	m := newMachineClock(time.Unix(1_790_000_000, 0), 0)
	for _, by := range append([]time.Duration{year}, slices.Repeat([]time.Duration{time.Hour}, 2*maxJumps)...) {
		m.set(by)
		m.looks(2 * settleTime)
	}
	if got, want := m.clock.RecentJumps(year.Milliseconds()), (year + (maxJumps-1)*time.Hour).Milliseconds(); got != want {
		t.Errorf("jumps of %d ms, want %d", got, want)
	}
}

// TestClockSteps steps clocks and suspends machines, one at a time. No node may ever issue a
// future timestamp.
func TestClockSteps(t *testing.T) {
	for seed := range uint64(50) {
		r := testseed.Rand(seed, 1)
		now := time.Unix(1_790_000_000, 0)
		off := func() time.Duration { return time.Duration(r.Int64N(int64(100*time.Hour))) - 50*time.Hour }
		nodes := make([]*machineClock, 3+2*r.IntN(2))
		wrong := r.IntN(len(nodes))
		for i := range nodes {
			d := time.Duration(r.IntN(500)) * time.Millisecond
			if i == wrong {
				d = off()
			}
			nodes[i] = newMachineClock(now, d)
		}
		tell := func(from int) {
			for i, m := range nodes {
				if i != from {
					for _, notice := range nodes[from].clock.Notices() {
						m.clock.RecordPeer(uint64(from+1), notice)
					}
				}
			}
		}
		for i := range nodes { // as they connect
			tell(i)
		}
		asleep := 0 // nonzero while a resumed machine may not have heard from a peer
		for step := range 2000 {
			now = now.Add(500 * time.Millisecond)
			for i, m := range nodes {
				m.awake(500 * time.Millisecond)
				m.clock.Check()
				if (step+i)%20 == 0 {
					tell(i)
				}
				ahead := m.clock.Now().Sub(now)
				if ahead > 2*Tolerance*time.Millisecond || ahead < -2*Tolerance*time.Millisecond && asleep == 0 {
					t.Fatalf("seed %d, step %d: node %d of %d stamps %v ahead; %d's clock is wrong", seed, step, i, len(nodes), ahead, wrong)
				}
			}
			asleep = max(0, asleep-1)
			switch m := nodes[wrong]; r.IntN(150) {
			case 0:
				m.set(off())
			case 1: // correct the clock
				m.set(now.Sub(m.wall))
			case 2:
				d := time.Duration(r.Int64N(int64(10 * time.Hour)))
				m.awake(-d) // the others keep running
				m.asleep(d)
				asleep = 40
			}
		}
	}
}

func TestSuspendDiffersFromACorrection(t *testing.T) {
	m := newMachineClock(time.Unix(1_790_000_000, 0), 0)
	slept := m.clock.suspended()
	m.clock.suspended = func() time.Duration { return slept }
	m.asleep(time.Hour)
	slept += time.Hour
	if !m.clock.Check().Woke {
		t.Error("the suspend was missed")
	}
	m.set(time.Hour)
	if m.clock.Check().Woke {
		t.Error("a correction counts as a suspend")
	}
}
