package sched

import "sync/atomic"

// laneSlots is the capacity of a lane; 256 slots of 16 bytes fill a page. Overflow goes to the
// class's shared injector.
const laneSlots = 256

// publishRun limits the handles that add may leave unpublished.
const publishRun = 32

// lane is a bounded FIFO for one worker's pushes of one class and band. Only the
// owner pushes. The owner and thieves take, oldest first. Unpublished handles are
// private to the owner, which takes them without atomics.
//
// As in Tokio's queue, slots are not atomic and are claimed before they are read.
// head holds two positions: real is the next unclaimed handle, and steal is the
// first one that a thief may still be reading. They differ only while a thief is
// copying. The owner never writes laneSlots or more ahead of steal.
//
// push is wait-free. take is lock-free: its compare-and-swap fails only if a thief's
// succeeded. steal is obstruction-free: while one thief copies, others try other
// lanes. A descheduled thief only prevents the reuse of this lane's slots.
//
// BenchmarkDesigns compares the alternatives. Times are in ns. The columns are: owner
// push and take in batches of 1 / 32; the same with 3 thieves; handover in batches of
// up to 32; one steal of 32, alone / with 3 thieves; and the larger of two workers'
// shares of long tasks on a loaded machine, where 1 is fair.
//
//	ring, each push published    7.1 / 1.4   17   20   53 / 85    1.2   used by Push
//	ring, published in runs      6.9 / 1.9    8    9   54 / 102   1.4   used by PushLater
//	ring, owner claims 16 ahead   11 / 1.0   43   22   55 / 92    1.4   claimed handles cannot be stolen
//	block queue (BWoS)           8.9 / 1.3   11   16   72 / 163   1.7   steals only whole blocks
type lane struct {
	// head is steal<<32 | real. The owner and thieves write it. Each write pairs with the next load
	// in take, steal or room.
	head atomic.Uint64
	_    [cacheLine - 8]byte
	// tail is the end of the published slots. Storing it publishes them, and pairs with the loads
	// in steal, size and stealable. The store must be sequentially consistent, because the owner
	// checks for waiting workers next.
	tail atomic.Uint32
	// Owner-only fields. publishedTail is the last value stored in tail, next is the end of the
	// added slots, and seen is a cached steal position. drained means that the last take emptied
	// the published slots.
	publishedTail, next, seen uint32
	drained                   bool
	// same counts the most recent slots whose ready time is lap. Once all slots have that time,
	// pushRun skips writing it.
	same      uint32
	runMillis int64
	// since is a lower bound on the oldest handle's ready time, for Depths.
	since atomic.Int64
	_     [cacheLine - 40]byte
	// Handles and times are separate arrays so that ranges can be copied in bulk.
	handles [laneSlots]Handle
	times   [laneSlots]int64 // ready times
}

func unpack(h uint64) (steal, real uint32) { return uint32(h >> 32), uint32(h) }
func pack(steal, real uint32) uint64       { return uint64(steal)<<32 | uint64(real) }

// push appends as many of xs as fit, publishes them and returns how many.
// Owner only.
func (l *lane) push(xs []item) int {
	n := min(len(xs), l.freeSlots(len(xs)))
	for rest := xs[:n]; len(rest) > 0; {
		k := l.write(rest)
		rest = rest[k:]
		l.next += uint32(k)
	}
	l.publish()
	return n
}

// write copies xs to the slots from next up to the end of the ring, and returns the count.
func (l *lane) write(xs []item) int {
	at := l.next % laneSlots
	k := min(len(xs), laneSlots-int(at))
	xs, handles, times := xs[:k], l.handles[at:][:k], l.times[at:][:k]
	l.same = 0
	for i := range xs {
		handles[i], times[i] = xs[i].Handle, xs[i].ReadyMillis
	}
	return k
}

// pushRun is push for handles with the same ready time.
func (l *lane) pushRun(hs []Handle, millis int64) int {
	n := min(len(hs), l.freeSlots(len(hs)))
	at := l.next % laneSlots
	if k := copy(l.handles[at:], hs[:n]); k < n {
		copy(l.handles[:], hs[k:n])
	}
	for i := l.next; i != l.next+uint32(n) && !l.timed(millis); i++ {
		l.times[i%laneSlots] = millis
	}
	l.next += uint32(n)
	l.publish()
	return n
}

// timed reports whether the next slot's time already equals millis. If not, the caller must write
// it.
func (l *lane) timed(millis int64) bool {
	if l.runMillis != millis {
		l.runMillis, l.same = millis, 0
	}
	if l.same == laneSlots {
		return true
	}
	l.same++
	return false
}

// read fills buf with the handles starting at position at.
func (l *lane) read(buf []Handle, at uint32) {
	if len(buf) == 1 {
		buf[0] = l.handles[at%laneSlots]
	} else if k := copy(buf, l.handles[at%laneSlots:]); k < len(buf) {
		copy(buf[k:], l.handles[:])
	}
}

// add appends a handle without publishing it. It returns false if the lane is full. Owner only.
func (l *lane) add(h Handle, millis int64) bool {
	if l.next-l.seen >= laneSlots && l.freeSlots(1) == 0 {
		return false
	}
	l.handles[l.next%laneSlots], l.times[l.next%laneSlots] = h, millis
	l.next++
	l.same = 0
	return true
}

// put adds and publishes one handle. It returns false if the lane is full or has unpublished
// handles. Owner only.
func (l *lane) put(h Handle, millis int64) bool {
	at := l.next
	if at != l.publishedTail || at-l.seen >= laneSlots && l.freeSlots(1) == 0 {
		return false
	}
	l.handles[at%laneSlots], l.times[at%laneSlots], l.same = h, millis, 0
	if l.drained {
		l.drained = false
		l.noteSince(millis)
	}
	at++
	l.next, l.publishedTail = at, at
	l.tail.Store(at)
	return true
}

// freeSlots returns the number of free slots. It reloads head only if the cached count is below want.
func (l *lane) freeSlots(want int) int {
	if laneSlots-int(l.next-l.seen) < want {
		l.seen, _ = unpack(l.head.Load())
	}
	return laneSlots - int(l.next-l.seen)
}

// publish makes the added handles visible to thieves. Owner only.
func (l *lane) publish() {
	if l.next == l.publishedTail {
		return
	}
	if l.drained {
		l.drained = false
		l.noteSince(l.times[l.publishedTail%laneSlots])
	}
	l.publishedTail = l.next
	l.tail.Store(l.next)
}

// unpublished reports whether the lane has handles that only the owner can see.
func (l *lane) unpublished() bool { return l.next != l.publishedTail }

// take takes up to len(buf) handles, published ones first. Only the owner may call it; it needs no
// pin because only the owner overwrites slots.
func (l *lane) take(buf []Handle) int {
	for {
		h := l.head.Load()
		steal, real := unpack(h)
		n := min(int(l.publishedTail-real), len(buf))
		if n == 0 {
			return l.takeAdded(buf)
		}
		to := real + uint32(n)
		if steal == real {
			steal = to
		}
		if !l.head.CompareAndSwap(h, pack(steal, to)) {
			continue
		}
		l.read(buf[:n], real)
		if l.drained = to == l.publishedTail; !l.drained {
			l.noteSince(l.times[to%laneSlots])
		}
		return n
	}
}

// takeAdded takes the unpublished handles without atomics if they all fit in buf. Otherwise it
// publishes them and calls take.
func (l *lane) takeAdded(buf []Handle) int {
	n := int(l.next - l.publishedTail)
	if n == 0 || len(buf) == 0 {
		return 0
	}
	if n > len(buf) {
		l.publish()
		return l.take(buf)
	}
	l.read(buf[:n], l.publishedTail)
	l.next = l.publishedTail
	return n
}

// oldest returns the ready time of the oldest handle, which a thief may take concurrently. Owner
// only.
func (l *lane) oldest() (millis int64, ok bool) {
	_, real := unpack(l.head.Load())
	if real == l.next {
		return 0, false
	}
	return l.times[real%laneSlots], true
}

func (l *lane) noteSince(millis int64) {
	if l.since.Load() != millis {
		l.since.Store(millis)
	}
}

// steal takes up to halves/2 of the published handles, and at least one. left reports whether
// unclaimed handles may remain. Any goroutine may call it. Positions wrap after 2³² handles, so
// ABA would require a thief to stall for exactly that many between its load and compare-and-swap.
func (l *lane) steal(out []item, halves uint32) (n int, left bool) {
	at, n, left := l.pin(len(out), halves)
	if n == 0 {
		return 0, left
	}
	for i := range out[:n] {
		k := (at + uint32(i)) % laneSlots
		out[i].Handle, out[i].ReadyMillis = l.handles[k], l.times[k]
	}
	return n, l.unpin()
}

// stealHandles steals half of the handles, without their ready times.
func (l *lane) stealHandles(buf []Handle) (n int, left bool) {
	at, n, left := l.pin(len(buf), 1)
	if n == 0 {
		return 0, left
	}
	l.read(buf[:n], at)
	return n, l.unpin()
}

// pin claims n handles starting at position at, and prevents the owner from overwriting them until
// unpin.
func (l *lane) pin(limit int, halves uint32) (at uint32, n int, left bool) {
	h := l.head.Load()
	steal, real := unpack(h)
	if steal != real {
		return 0, 0, false // another thief is active and handles the remainder
	}
	size := l.tail.Load() - real
	n = min(limit, max(int(size*halves/2), min(int(size), 1)))
	if n == 0 || size > laneSlots {
		return 0, 0, size > laneSlots // head was stale because of contention
	}
	if !l.head.CompareAndSwap(h, pack(steal, real+uint32(n))) {
		return 0, 0, true
	}
	return real, n, false
}

func (l *lane) unpin() (left bool) {
	for {
		h := l.head.Load()
		_, real := unpack(h) // the owner may have advanced real
		if l.head.CompareAndSwap(h, pack(real, real)) {
			return l.tail.Load() != real
		}
	}
}

// size returns the number of published, unclaimed handles. It is exact only when the lane is
// quiescent.
func (l *lane) size() int {
	_, real := unpack(l.head.Load())
	return int(min(l.tail.Load()-real, laneSlots))
}

func newLane() *lane { return &lane{drained: true} }

// stealable reports whether a steal would find handles. It returns false while another thief is
// active, because that thief wakes waiting workers when it finishes.
func (l *lane) stealable() bool {
	steal, real := unpack(l.head.Load())
	return steal == real && l.tail.Load() != real
}
