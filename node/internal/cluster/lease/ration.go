package lease

// The end of an attempt is never rejected, so tasks that keep being released, failing, expiring or sleeping could fill
// the disk. While space is short, a task that has run before needs a credit to be queued again. Finished tasks earn
// credits, so a backlog that can drain does so at full speed. Unwritten releases need none.

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/sched"
)

// Headroom grades the disk space that is left for repeated attempts.
type Headroom uint8

// The grades of headroom.
const (
	HeadroomAmple Headroom = iota
	HeadroomShort          // time earns credits too
	HeadroomNone           // only finished tasks earn credits
)

const (
	maxRationCredits = 1024
	creditsPerFinish = 16
	creditMillis     = 30_000
)

type ration struct {
	headroom   Headroom
	spent      int // of maxRationCredits
	nextCredit int64
	line       []sched.Handle // may be stale
}

func (r *ration) earn(credits int) { r.spent = max(r.spent-credits, 0) }

// SetHeadroom sets the grade of the disk space.
func (d *Table) SetHeadroom(h Headroom) {
	d.mu.Lock()
	defer d.mu.Unlock()
	r := &d.mu.ration
	if h == HeadroomNone && r.headroom != h {
		r.spent = maxRationCredits
	}
	r.headroom = h
}

// enqueueRationed is like enqueue for a task that an event has made ready.
func (d *Table) enqueueRationed(i uint32, e *ledger.Event, out []Ready) []Ready {
	r := &d.mu.ration
	if r.headroom == HeadroomAmple || e.From == 0 || e.Epoch == 0 {
		return d.enqueue(i, out)
	}
	r.line = append(r.line, d.setAside(i))
	return d.spendCredits(d.Now(), out)
}

// spendCredits queues the rationed tasks for which there are credits.
func (d *Table) spendCredits(nowMillis int64, out []Ready) []Ready {
	r := &d.mu.ration
	switch {
	case r.headroom == HeadroomAmple:
		r.spent = 0
	case r.headroom == HeadroomShort && r.nextCredit <= nowMillis:
		r.nextCredit = nowMillis + creditMillis
		r.earn(1)
	}
	for r.spent < maxRationCredits {
		i, ok := d.takeAside(&r.line)
		if !ok {
			break
		}
		r.spent++
		out = d.enqueue(i, out)
	}
	return out
}
