package clock

import (
	"math/rand/v2"
	"testing"
	"time"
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
	m.set(-time.Hour)
	m.looks(settleTime + time.Second)
	for was := ahead(); was > 0; was = ahead() {
		if was > time.Hour {
			t.Fatalf("set back by an hour: %v ahead", was)
		}
		before := m.clock.Now()
		m.looks(10 * time.Minute)
		if went := m.clock.Now().Sub(before).Round(time.Second); went != 5*time.Minute && ahead() > 0 {
			t.Fatalf("%v ahead: in ten minutes the ledger's time goes on by %v", was, went)
		}
	}
	if passed := m.steady.Sub(start); passed > 3*time.Hour {
		t.Errorf("caught up after %v", passed)
	}
}

// TestClockSteps steps clocks and suspends machines, one at a time. No node may ever issue a
// future timestamp.
func TestClockSteps(t *testing.T) {
	for seed := range uint64(50) {
		r := rand.New(rand.NewPCG(seed, 1))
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
					m.clock.RecordPeer(uint64(from+1), nodes[from].clock.Notice())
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
