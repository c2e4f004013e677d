package sched

// The order of one fleet's handles under Config.StrictPriority. A consumer takes the handle with the first Position.
// That alone would starve the others, so the oldest handle is next once it has been overtaken OldestEvery-1 times.
//
// The count belongs to the overtaken class, not to the consumer. Otherwise short-lived consumers would never reach it,
// and many consumers could serve old handles in a row while an urgent one waits.

import (
	"cmp"
	"slices"
	"sync/atomic"
)

// OldestEvery is the number of handles of which one is the oldest, whatever its band.
const OldestEvery = 16

// Position holds the values by which one fleet's handles are ordered under [Config.StrictPriority].
type Position struct {
	Band        Band
	Started     bool // see [Scheduler.StartedClass]
	ReadyMillis int64
}

// Compare returns a negative number if p goes before q, and a positive one if it goes after. The higher band goes
// first, then started work, then the earlier ready time.
func (p Position) Compare(q Position) int {
	return cmp.Or(cmp.Compare(q.level(), p.level()), cmp.Compare(p.ReadyMillis, q.ReadyMillis))
}

func (p Position) level() uint32 {
	if p.Started {
		return 2*uint32(p.Band) + 1
	}
	return 2 * uint32(p.Band)
}

// older orders by ready time first.
func (p Position) older(q Position) bool {
	return p.ReadyMillis < q.ReadyMillis || p.ReadyMillis == q.ReadyMillis && p.level() > q.level()
}

const (
	maxOvertakes    = OldestEvery - 1
	maxStalePerTurn = 4096 // after which an urgent handle goes first, so that a cancelled backlog does not delay it
	levelBits       = 16
)

// overtakes counts the handles that were taken ahead of the oldest one. Its methods are lock-free.
type overtakes struct {
	state atomic.Uint32 // count<<levelBits | the level of the last such handle
}

// allow returns how many handles at a position may go ahead of the oldest. If it returns 0, the caller has claimed the
// oldest handle's turn. A handle that is more urgent than the last one postpones that turn: every node has its own
// count, and a critical task should not wait for a turn at each.
func (o *overtakes) allow(p Position) int {
	for {
		state := o.state.Load()
		count := int(state >> levelBits)
		switch {
		case count < maxOvertakes:
			return maxOvertakes - count
		case p.level() > state&(1<<levelBits-1):
			return 1
		case o.state.CompareAndSwap(state, state-maxOvertakes<<levelBits):
			return 0
		}
	}
}

// add counts n handles at a position. The count never allows two turns in a row.
func (o *overtakes) add(p Position, n int) {
	for n > 0 {
		state := o.state.Load()
		count := min(state>>levelBits+uint32(n), 2*maxOvertakes-1)
		if o.state.CompareAndSwap(state, count<<levelBits|p.level()) {
			return
		}
	}
}

// reset records that the class was served in the ordinary order.
func (o *overtakes) reset() {
	if o.state.Load() != 0 {
		o.state.Store(0)
	}
}

func (x *source) position() Position { return Position{x.band, x.front.started, x.millis} }

// takeInOrder takes handles from the best source, or one from the oldest source of its fleet if that has its turn.
func (c *choice) takeInOrder(from *visible, buf []Handle) int {
	best := &c.best
	if c.mixed {
		byAge := choice{s: c.s, oldestOf: best.front}
		byAge.pick(from.sets, from.mask)
		byAge.considerLanes(from)
		if oldest := &byAge.best; oldest.front != nil && oldest.position().level() < best.position().level() {
			return c.s.takeContested(best, oldest, buf)
		}
	}
	best.front.overtaken.reset()
	return best.take(c.s, buf)
}

func (s *Scheduler) takeContested(urgent, oldest *source, buf []Handle) int {
	overtaken, at := &oldest.front.overtaken, urgent.position()
	if allowed := overtaken.allow(at); allowed > 0 {
		n := s.takeValid(urgent, buf[:min(len(buf), allowed)])
		overtaken.add(at, n)
		return n
	}
	for range maxStalePerTurn {
		if s.takeValid(oldest, buf[:1]) == 1 {
			return 1
		}
	}
	overtaken.add(at, maxOvertakes) // the turn is still due
	return s.takeValid(urgent, buf[:1])
}

// takeValid takes handles, and discards the stale ones.
func (s *Scheduler) takeValid(from *source, buf []Handle) int {
	n := from.take(s, buf)
	if s.cfg.Stale == nil {
		return n
	}
	return len(slices.DeleteFunc(buf[:n], s.cfg.Stale))
}
