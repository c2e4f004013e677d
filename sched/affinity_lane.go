package sched

import "sync/atomic"

// minLaneSlots is the initial capacity of an affinity lane. It must be a power of two.
const minLaneSlots = 4

// affinityLane is an unbounded FIFO with one producer and any number of consumers. Unlike a worker's
// lane, it is filled by someone other than its owner, who may be busy or on another node. The owner and
// thieves therefore use the same operation to take from it.
//
// The producer writes a slot and then publishes it by storing tail. It reuses a slot only after head
// has passed it. If no slot is free, it copies the unclaimed handles to a larger ring, and never writes
// to the old one again. A consumer loads tail before the ring, reads slots, and then claims them with a
// compare-and-swap on head. If it read a slot that was being reused, head has moved and the claim fails.
//
// push is wait-free. take is lock-free: its claim fails only if another consumer's succeeded.
type affinityLane struct {
	head, tail atomic.Uint64
	ring       atomic.Pointer[[]laneSlot] // the length is a power of two

	// Immutable.
	id    uint32 // key in Scheduler.affinityLanes
	class *class
	band  Band
	group uint8

	released uint64 // handles before this position may be stolen; guarded by the producer's lock
}

type laneSlot struct {
	handle atomic.Uint64
	millis atomic.Int64 // ready time
}

func slotAt(ring []laneSlot, position uint64) *laneSlot {
	return &ring[position&uint64(len(ring)-1)]
}

// push appends a handle and returns the position after it. Producer only.
func (l *affinityLane) push(h Handle, millis int64) uint64 {
	head, tail := l.head.Load(), l.tail.Load()
	var ring []laneSlot
	if p := l.ring.Load(); p != nil {
		ring = *p
	}
	// An empty lane also gives up the memory that a burst needed.
	if size := int(tail - head); size == len(ring) || size == 0 && len(ring) > laneSlots {
		next := make([]laneSlot, max(2*size, minLaneSlots))
		for at := head; at < tail; at++ {
			from, to := slotAt(ring, at), slotAt(next, at)
			to.handle.Store(from.handle.Load())
			to.millis.Store(from.millis.Load())
		}
		ring = next
		l.ring.Store(&next)
	}
	slot := slotAt(ring, tail)
	slot.handle.Store(uint64(h))
	slot.millis.Store(millis)
	l.tail.Store(tail + 1)
	return tail + 1
}

// take claims up to len(buf) of the oldest handles before position end, which must have been published.
// It returns their number and the position of the first.
func (l *affinityLane) take(buf []Handle, end uint64) (n int, at uint64) {
	for {
		if at = l.head.Load(); at >= end {
			return 0, at
		}
		n = int(min(end-at, uint64(len(buf))))
		ring := *l.ring.Load()
		for i := range n {
			buf[i] = Handle(slotAt(ring, at+uint64(i)).handle.Load())
		}
		if l.head.CompareAndSwap(at, at+uint64(n)) {
			return n, at
		}
	}
}

// readyMillis returns the ready time at a published position. It is arbitrary if the position was claimed.
func (l *affinityLane) readyMillis(position uint64) int64 {
	return slotAt(*l.ring.Load(), position).millis.Load()
}

// oldest returns the ready time of the first handle. A concurrent take can make the result stale.
func (l *affinityLane) oldest() (millis int64, ok bool) {
	if head := l.head.Load(); head < l.tail.Load() {
		return l.readyMillis(head), true
	}
	return 0, false
}

func (l *affinityLane) empty() bool { return l.head.Load() >= l.tail.Load() }
