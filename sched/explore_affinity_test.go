package sched

import (
	"fmt"
	"testing"
)

// Model of an affinity lane. Two producers push two handles each into a ring that starts with one slot,
// while two consumers take. Each load, store and compare-and-swap is one step.
const (
	ringProducers = 2
	ringConsumers = 2
	ringHandles   = 2 * ringProducers
	ringTakes     = 2 // attempts per consumer
)

type ringBug struct {
	unlocked   bool // producers do not exclude each other
	earlyTail  bool // the producer publishes before it writes
	earlyRing  bool // the producer installs a larger ring before it copies the handles
	overwrites bool // the producer never grows the ring
	ringFirst  bool // a consumer loads the ring before tail
	lateRead   bool // a consumer claims a slot before it reads it
	unchecked  bool // a consumer claims with a store instead of a compare-and-swap
}

type ringState struct {
	head, tail uint8
	ring       uint8 // ring r has 1<<r slots
	slots      [3][ringHandles]uint8
	locked     bool
	came       [ringHandles + 1]uint8 // how often each handle was taken
	producers  [ringProducers]ringProducer
	consumers  [ringConsumers]ringConsumer
}

type ringProducer struct{ pc, pushed, head, tail, ring uint8 }

type ringConsumer struct{ pc, tries, end, at, ring, got uint8 }

func (s *ringState) slot(ring, position uint8) *uint8 { return &s.slots[ring][position%(1<<ring)] }

func (b ringBug) step(s ringState, p int) []ringState {
	if p < ringProducers && b.produce(&s, p) || p >= ringProducers && b.consume(&s, &s.consumers[p-ringProducers]) {
		return []ringState{s}
	}
	return nil
}

// swapped exchanges the steps x and x+1 if a bug asks for it.
func swapped(pc, x uint8, bug bool) uint8 {
	if bug && (pc == x || pc == x+1) {
		return 2*x + 1 - pc
	}
	return pc
}

func (b ringBug) produce(s *ringState, i int) bool {
	p := &s.producers[i]
	switch swapped(swapped(p.pc, 2, b.earlyRing), 4, b.earlyTail) {
	case 0: // lock
		if p.pushed == ringHandles/ringProducers || s.locked {
			return false
		}
		s.locked = !b.unlocked
	case 1: // only head can change while the lock is held
		if p.head, p.tail, p.ring = s.head, s.tail, s.ring; p.tail-p.head < 1<<p.ring || b.overwrites {
			p.pc += 2
		} else {
			p.ring = min(p.ring+1, 2)
		}
	case 2:
		for at := p.head; at < p.tail; at++ {
			*s.slot(p.ring, at) = *s.slot(p.ring-1, at)
		}
	case 3:
		s.ring = p.ring
	case 4:
		*s.slot(p.ring, p.tail) = uint8(2*i) + p.pushed + 1
	case 5:
		s.tail = p.tail + 1
	case 6:
		s.locked, *p = false, ringProducer{pushed: p.pushed + 1}
		return true
	}
	p.pc++
	return true
}

func (b ringBug) consume(s *ringState, c *ringConsumer) bool {
	done := func() { *c = ringConsumer{tries: c.tries + 1} }
	switch swapped(c.pc, 3, b.lateRead) {
	case 0:
		if c.tries == ringTakes {
			return false
		}
		if b.ringFirst {
			c.ring = s.ring
		} else {
			c.end = s.tail
		}
	case 1:
		if b.ringFirst {
			c.end = s.tail
		}
		if c.at = s.head; c.at >= c.end {
			done()
			return true
		}
	case 2:
		if !b.ringFirst {
			c.ring = s.ring
		}
	case 3:
		c.got = *s.slot(c.ring, c.at)
	case 4:
		if s.head != c.at && !b.unchecked {
			done()
			return true
		}
		s.head = c.at + 1
	}
	if c.pc++; c.pc == 5 {
		s.came[c.got]++
		done()
	}
	return true
}

// check verifies that every handle was taken once or is still in the lane.
func (s ringState) check() error {
	for at := s.head; at < s.tail; at++ {
		s.came[*s.slot(s.ring, at)]++
	}
	if want := [ringHandles + 1]uint8{0, 1, 1, 1, 1}; s.came != want {
		return fmt.Errorf("the handles came out %v times", s.came)
	}
	return nil
}

// TestAffinityLaneExhaustive explores every interleaving of producers that are not the lane's owner
// with the owner and a thief, without bugs and with each injected bug.
func TestAffinityLaneExhaustive(t *testing.T) {
	run := func(b ringBug) (int, error) {
		return explore(ringState{}, ringProducers+ringConsumers, b.step, ringState.check)
	}
	if states, err := run(ringBug{}); err != nil || states < 10_000 {
		t.Fatalf("%d states: %v", states, err)
	}
	for name, b := range map[string]ringBug{
		"two producers at once": {unlocked: true}, "published before written": {earlyTail: true},
		"ring installed before it is filled": {earlyRing: true}, "unclaimed slot overwritten": {overwrites: true},
		"ring loaded before tail": {ringFirst: true}, "claimed before read": {lateRead: true}, "claimed by a store": {unchecked: true},
	} {
		if _, err := run(b); err == nil {
			t.Errorf("not caught: %s", name)
		}
	}
}

// Model of tickets. A lane holds four handles, of which three are released one after another. The owner
// takes once or never, and three thieves run until no ticket is left. A take from the lane is one step.
const (
	ticketThieves  = 3
	ticketReleased = 3
)

type ticketBug struct {
	dropped   bool // a thief that steals an older handle does not queue its ticket again
	unbounded bool // a thief steals the first handle, whatever its ticket says
}

type ticketState struct {
	head, released uint8
	unqueued       uint8 // position + 1 of a released handle whose ticket is not queued yet
	queue          [ticketReleased]uint8
	ownerDone      bool
	stoleReserved  bool
	thieves        [ticketThieves]struct {
		ticket  uint8 // position + 1
		requeue bool
	}
}

func (s *ticketState) enqueue(ticket uint8) {
	for i := range s.queue {
		if s.queue[i] == 0 {
			s.queue[i] = ticket
			return
		}
	}
}

func (b ticketBug) step(s ticketState, p int) []ticketState {
	switch {
	case p == 0 && s.unqueued != 0:
		s.enqueue(s.unqueued)
		s.unqueued = 0
	case p == 0 && s.released < ticketReleased:
		if s.released++; s.released > s.head {
			s.unqueued = s.released
		}
	case p == 1 && !s.ownerDone:
		s.ownerDone = true
		took := s
		took.head++
		return []ticketState{s, took}
	case p < 2:
		return nil
	default:
		return b.thief(s, p-2)
	}
	return []ticketState{s}
}

func (b ticketBug) thief(s ticketState, i int) []ticketState {
	switch t := &s.thieves[i]; {
	case t.requeue:
		s.enqueue(t.ticket)
		t.ticket, t.requeue = 0, false
	case t.ticket == 0 && s.queue[0] == 0:
		return nil
	case t.ticket == 0:
		t.ticket, s.queue = s.queue[0], [ticketReleased]uint8{s.queue[1], s.queue[2]}
	case s.head >= t.ticket && !b.unbounded:
		t.ticket = 0
	default:
		s.stoleReserved = s.stoleReserved || s.head >= s.released
		if s.head++; s.head < t.ticket && !b.dropped {
			t.requeue = true
		} else {
			t.ticket = 0
		}
	}
	return []ticketState{s}
}

func (s ticketState) check() error {
	if s.stoleReserved || s.head < ticketReleased {
		return fmt.Errorf("a reserved handle was stolen, or a released one was not: %+v", s)
	}
	return nil
}

// TestTicketsExhaustive checks that thieves get every released handle and no other, in every interleaving.
func TestTicketsExhaustive(t *testing.T) {
	run := func(b ticketBug) (int, error) {
		return explore(ticketState{}, 2+ticketThieves, b.step, ticketState.check)
	}
	if states, err := run(ticketBug{}); err != nil || states < 500 {
		t.Fatalf("%d states: %v", states, err)
	}
	for name, b := range map[string]ticketBug{"ticket not queued again": {dropped: true}, "position ignored": {unbounded: true}} {
		if _, err := run(b); err == nil {
			t.Errorf("not caught: %s", name)
		}
	}
}
