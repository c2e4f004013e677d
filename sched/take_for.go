package sched

import "math/bits"

// stackClasses is the number of classes that a take for a remote worker can list without allocating.
const stackClasses = 16

// TakeFor takes up to len(buf) queued handles that match caps for a remote worker, in the same
// order as Take. It skips classes for which a local worker is waiting. It is lock-free, but
// allocates if it has to compare queues.
func (s *Scheduler) TakeFor(caps []string, buf []Handle) int {
	changes := s.changes.Load() // load before searching, as in collect
	ids := s.appendClassesFor(make([]Class, 0, stackClasses), caps)
	if len(ids) == 0 || len(buf) == 0 {
		return 0
	}
	if len(ids) == 1 {
		if n := s.takeSoleBand(s.class(ids[0]), changes, buf); n > 0 {
			return n
		}
	}
	var sh shares // random initial state is fair over many calls
	return s.collect(nil, nil, maskOf(ids), buf, &sh)
}

// appendClassesFor appends the non-empty classes that a remote worker may take from, in increasing
// order. Empty classes cost two loads per 64.
func (s *Scheduler) appendClassesFor(ids []Class, caps []string) []Class {
	classes := *s.classes.Load()
	ready, laned := s.ready.all(), s.laned.all() // both grow before a class is published
	for first := uint32(0); int(first) < len(classes); first += wordBits {
		x := ready[first/pageBits].word(first).Load() | laned[first/pageBits].word(first).Load()
		for ; x != 0; x &= x - 1 {
			id := int(first) + bits.TrailingZeros64(x)
			if id >= len(classes) { // added during this call
				break
			}
			c := classes[id]
			if Matches(caps, c.name) && (s.waiting.empty() || s.countWaiting(c, 1) == 0) {
				ids = append(ids, c.id)
			}
		}
	}
	return ids
}

// maskOf returns a mask of the given classes.
func maskOf(ids []Class) *mask {
	m := new(mask)
	for _, id := range ids {
		m.grow(int(id) + 1)
		m.set(uint32(id))
	}
	return m
}

// takeSoleBand takes from c if only one of its bands has a hint, for as long as Scheduler.changes
// equals changes. If it returns 0, the caller must search in full.
func (s *Scheduler) takeSoleBand(c *class, changes uint64, buf []Handle) (n int) {
	q := classQueue{front: c.front, class: c.id}
	hinted := 0
	for b := range c.front.oldest {
		if c.front.oldest[b].Load() != 0 {
			q.band = Band(b)
			hinted++
		}
	}
	if hinted != 1 || c.front.tickets {
		return 0
	}
	for n < len(buf) && s.changes.Load() == changes {
		k, next := c.bands[q.band].take(buf[n:])
		q.setHint(s, next)
		n += k
		if next == 0 {
			break
		}
	}
	if n > 0 {
		c.front.overtaken.reset()
	}
	return n
}
