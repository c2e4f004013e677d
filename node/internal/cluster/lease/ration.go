package lease

import (
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/sched"
)

// Headroom grades the disk space that is left for repeated attempts.
type Headroom uint8

// The grades of headroom.
const (
	HeadroomAmple Headroom = iota
	HeadroomSmall          // no credits are needed, but large groups back off; see waits_backoff.go
	HeadroomShort          // time earns credits at a fixed interval
	HeadroomNone           // that interval doubles with each credit
)

const (
	maxRationCredits = 1024
	creditsPerFinish = 16
	creditMillis     = 30_000
	maxCreditMillis  = 3600_000
	rotateEvery      = 4 // one of this many credits goes to each priority in turn, so that all get trials
)

type ration struct {
	headroom   Headroom
	spent      int                                       // of maxRationCredits
	lastCredit int64                                     // when time last earned one
	interval   int64                                     // until the next, in ms
	served     int                                       // number of tasks taken from the lines
	lines      [task.PriorityCritical + 1][]sched.Handle // by priority; may be stale
}

func (r *ration) earn(credits int) { r.spent = max(r.spent-credits, 0) }

// SetHeadroom sets the grade of the disk space.
func (d *Table) SetHeadroom(h Headroom) {
	d.mu.Lock()
	defer d.mu.Unlock()
	r := &d.mu.ration
	if h == HeadroomNone && r.headroom != h {
		r.spent = maxRationCredits
		r.lastCredit = d.Now()
		r.interval = 2 * creditMillis
	}
	r.headroom = h
}

// enqueueRationed is like enqueue for a task that an event has made ready.
func (d *Table) enqueueRationed(i uint32, e *task.Event, out []Ready) []Ready {
	r := &d.mu.ration
	if r.headroom < HeadroomShort || e.From == 0 || e.Epoch == 0 {
		return d.enqueue(i, out)
	}
	r.lines[e.Priority] = append(r.lines[e.Priority], d.setAside(i))
	return d.spendCredits(d.Now(), out)
}

// spendCredits queues the rationed tasks for which there are credits.
func (d *Table) spendCredits(nowMillis int64, out []Ready) []Ready {
	r := &d.mu.ration
	if r.headroom != HeadroomNone {
		r.interval = creditMillis
	}
	switch {
	case r.headroom < HeadroomShort:
		r.spent = 0
	case r.lastCredit+r.interval <= nowMillis:
		r.lastCredit = nowMillis
		r.interval = min(2*r.interval, maxCreditMillis)
		r.earn(1)
	}
	for r.spent < maxRationCredits {
		i, ok := d.nextRationed()
		if !ok {
			break
		}
		r.spent++
		r.served++
		out = d.enqueue(i, out)
	}
	return out
}

// nextRationed removes the task that gets the next credit from its line.
func (d *Table) nextRationed() (i uint32, ok bool) {
	r := &d.mu.ration
	if r.served%rotateEvery == rotateEvery-1 {
		i, ok = d.takeAside(&r.lines[r.served/rotateEvery%len(r.lines)])
	}
	for p := len(r.lines) - 1; p >= 0 && !ok; p-- {
		i, ok = d.takeAside(&r.lines[p])
	}
	return i, ok
}
