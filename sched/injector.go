package sched

import (
	"math/bits"
	"sync"
	"sync/atomic"
)

const (
	cacheLine  = 128 // two 64-byte lines, because the prefetcher loads them in pairs
	blockSlots = 191 // makes a block 3 KiB, an allocator size class; 18.1 bytes per handle
	// publishSpins is how many times a consumer rechecks a claimed but unpublished slot before
	// invalidating it.
	publishSpins = 16
)

// A stamp is millis<<stampBits | count<<lifeBits | life. It marks the first slot of a run, which is
// a sequence of handles with the same ready time. life is the block's generation, and stamps of
// earlier generations are ignored. A count of 0 marks an invalidated slot.
const (
	lifeBits  = 8
	maxLife   = 1<<lifeBits - 1
	countBits = 8 // width of the run length
	stampBits = lifeBits + countBits
)

// injector is an unbounded multi-producer, multi-consumer FIFO. It is a linked list of nodes, each
// filled and drained once. It follows the FAA array queue of Ramalhete and Correia, but claims a
// whole run of slots at once.
//
// Nodes are garbage collected. Their blocks, which are nine tenths of the memory, are pooled. The
// consumer that counts a block's last read (see block.read) returns the block to the pool. No
// hazard pointers are needed, because only stamps are read without being claimed, and stamps carry
// the block's generation.
//
// push is lock-free. One fetch-and-add claims slots and one compare-and-swap publishes a run. push
// retries only if a consumer invalidated the run, which a consumer does only when it can take a
// later handle. take is lock-free: its compare-and-swap fails only if another consumer's succeeded.
//
// Stamping each slot instead of each run makes a 32-handle push 1.8 times slower.
type injector struct {
	head atomic.Pointer[node] // consumer end; not past tail unless tail is lagging
	_    [cacheLine - bits.UintSize/8]byte
	tail atomic.Pointer[node] // producer end
	_    [cacheLine - bits.UintSize/8]byte
}

type node struct {
	enq atomic.Uint64 // slots claimed by producers; exceeds blockSlots when full
	_   [cacheLine - 8]byte
	// deq is the consumer position: the run's first slot in the upper half and the next slot in the
	// lower. They differ only if a run is partly consumed.
	deq atomic.Uint64
	_   [cacheLine - 8]byte
	// Both ends read the remaining fields in every call, so they share no cache line with a counter.
	next atomic.Pointer[node]
	base uint64 // total slots in earlier nodes
	life uint64 // generation of the block
	*block
	_ [cacheLine - 32]byte
}

type block struct {
	lives  uint64                    // number of nodes that have used the block, including the current one
	stamps [blockSlots]atomic.Uint64 // only the first slot of a run is stamped
	// handles is accessed without atomics. A producer writes its claimed slots before stamping the
	// run, which pairs with the stamp loads in front and take. Only the consumer that advanced deq
	// past a slot reads it.
	handles [blockSlots]Handle
	// read counts the handles claimed and read. It reaches blockSlots only if no slot was
	// invalidated, which also proves that no producer is still writing.
	// It comes last because every push loads the block's first byte as a nil check.
	read atomic.Uint64
}

// item is an Item whose class and band are implied by the queue.
type item = Item

func (q *injector) push(xs []item) {
	for len(xs) > 0 {
		b := q.tail.Load()
		if b == nil {
			b = q.first()
		}
		k := uint64(len(xs))
		i := b.enq.Add(k) - k
		if i >= blockSlots {
			q.extend(b)
			continue
		}
		for end := min(i+k, blockSlots); i < end; { // one run per ready time
			millis, from, n := xs[0].ReadyMillis, i, 0
			for ; i < end && xs[n].ReadyMillis == millis; i++ {
				b.handles[i] = xs[n].Handle
				n++
			}
			if !b.publish(from, n, millis) {
				q.push(xs[:n])
			}
			xs = xs[n:]
		}
	}
}

// pushRun is push for handles with the same ready time.
func (q *injector) pushRun(hs []Handle, millis int64) {
	for len(hs) > 0 {
		b := q.tail.Load()
		if b == nil {
			b = q.first()
		}
		k := uint64(len(hs))
		i := b.enq.Add(k) - k
		if i >= blockSlots {
			q.extend(b)
			continue
		}
		if n := copy(b.handles[i:], hs); b.publish(i, n, millis) {
			hs = hs[n:]
		}
	}
}

// write claims a slot and stores h in it. The caller must then publish the slot. write returns
// false if the node is full.
func (b *node) write(h Handle) (slot uint64, ok bool) {
	slot = b.enq.Add(1) - 1
	if slot >= blockSlots {
		return 0, false
	}
	b.handles[slot] = h
	return slot, true
}

// publish stamps a run. It returns false if a consumer invalidated the run.
func (b *node) publish(from uint64, n int, millis int64) bool {
	s := &b.stamps[from]
	old := s.Load()
	return old&maxLife != b.life && s.CompareAndSwap(old, uint64(millis)<<stampBits|uint64(n)<<lifeBits|b.life)
}

// first allocates the first node lazily, so that unused classes cost no memory.
func (q *injector) first() *node {
	if q.head.Load() == nil {
		if n := newNode(0); !q.head.CompareAndSwap(nil, n) {
			n.recycle()
		}
	}
	// head advances only after a block is filled, which requires a tail. So if tail is still nil,
	// head is the first node.
	q.tail.CompareAndSwap(nil, q.head.Load())
	return q.tail.Load()
}

// extend advances tail past the full node b.
func (q *injector) extend(b *node) {
	next := b.next.Load()
	if next == nil {
		next = newNode(b.base + blockSlots)
		if !b.next.CompareAndSwap(nil, next) {
			next.recycle()
			next = b.next.Load()
		}
	}
	q.tail.CompareAndSwap(b, next)
}

// blocks is a pool of fully consumed blocks, shared by all queues.
var blocks = sync.Pool{New: func() any { return new(block) }}

func newNode(base uint64) *node {
	b := blocks.Get().(*block)
	b.lives++
	return &node{base: base, life: b.lives, block: b}
}

// recycle returns the block to the pool. No other goroutine may hold one of its slots.
func (b *block) recycle() {
	if b.lives < maxLife {
		b.read.Store(0)
		blocks.Put(b)
	}
}

// place is a decoded consumer position. See node.deq.
type place struct{ run, at uint64 }

func placeOf(deq uint64) place { return place{deq >> 32, deq & (1<<32 - 1)} }
func (p place) deq() uint64    { return p.run<<32 | p.at }

// scan advances p over up to limit adjacent published handles.
func (b *node) scan(p place, limit int) (n int, to place) {
	last := min(p.at+uint64(limit), blockSlots)
	to = p
	for to.at < last {
		x := b.stamps[to.run].Load()
		count := x >> lifeBits & (1<<countBits - 1)
		if x&maxLife != b.life || count == 0 {
			break
		}
		if to.run+count > last {
			to.at = last
			break
		}
		to.run += count
		to.at = to.run
	}
	return int(to.at - p.at), to
}

// front finds the oldest published handle, skipping invalidated slots.
func (q *injector) front() (b *node, p place, millis int64, ok bool) {
	b = q.head.Load()
	if b == nil {
		return nil, place{}, 0, false
	}
	spins := 0
	for {
		p = placeOf(b.deq.Load())
		if p.at >= blockSlots {
			next := b.next.Load()
			if next == nil {
				return nil, place{}, 0, false
			}
			q.head.CompareAndSwap(b, next)
			b = next
			continue
		}
		s := &b.stamps[p.run]
		x := s.Load()
		switch life := x & maxLife; {
		case life == b.life && x&(1<<stampBits-1) != life:
			return b, p, int64(x) >> stampBits, true
		case life == b.life:
			b.deq.CompareAndSwap(p.deq(), place{p.at + 1, p.at + 1}.deq())
		case life < b.life:
			// The slot is unused, or a producer has claimed it but not stamped it yet. That
			// producer may be descheduled for a long time. If later handles are already published,
			// invalidate the slot so that they are not blocked; the producer then pushes again. The
			// other slots of its run are invalidated in the same way.
			if !publishedAfter(b, p.at) {
				return nil, place{}, 0, false
			}
			if spins++; spins > publishSpins {
				s.CompareAndSwap(x, b.life)
			}
		} // otherwise the block was recycled and b.deq has advanced
	}
}

func publishedAfter(b *node, at uint64) bool {
	for at++; b != nil; b, at = b.next.Load(), 0 {
		for end := min(b.enq.Load(), blockSlots); at < end; at++ {
			if x := b.stamps[at].Load(); x&maxLife == b.life && x&(1<<stampBits-1) != b.life {
				return true
			}
		}
	}
	return false
}

// take claims up to len(buf) handles from one block and then reads them. Published slots are not
// overwritten until they have been read. next is the hint for the new oldest handle, or 0 if none
// was seen.
func (q *injector) take(buf []Handle) (n int, next int64) {
	if len(buf) == 0 {
		return 0, 0
	}
	if len(buf) == 1 {
		if next, ok := q.takeOne(&buf[0]); ok {
			return 1, next
		}
	}
	for {
		b, from, _, ok := q.front()
		if !ok {
			return 0, 0
		}
		n, to := b.scan(from, len(buf))
		if n == 0 || !b.deq.CompareAndSwap(from.deq(), to.deq()) {
			continue
		}
		copy(buf, b.handles[from.at:to.at])
		next = b.hint(to)
		b.done(n)
		return n, next
	}
}

// takeOne is the uncontended fast path for one published handle.
func (q *injector) takeOne(h *Handle) (next int64, ok bool) {
	b := q.head.Load()
	if b == nil {
		return 0, false
	}
	from := b.deq.Load()
	to := b.afterOne(from)
	if to == 0 || !b.deq.CompareAndSwap(from, to) {
		return 0, false
	}
	*h = b.handles[placeOf(from).at]
	next = b.hint(placeOf(to))
	b.done(1)
	return next, true
}

// afterOne returns the value of deq after one more handle, or 0 if none is published there. Unlike
// scan, it is small enough to be inlined.
func (b *node) afterOne(deq uint64) uint64 {
	run := deq >> 32
	if run >= blockSlots {
		return 0
	}
	x := b.stamps[run].Load()
	count := x >> lifeBits & (1<<countBits - 1)
	if x&maxLife != b.life || count == 0 {
		return 0
	}
	deq++
	if uint32(deq) == uint32(run+count) {
		deq += count << 32
	}
	return deq
}

// done records that n claimed handles have been read. The caller must not access the block
// afterwards.
func (b *block) done(n int) {
	if b.read.Add(uint64(n)) == blockSlots {
		b.recycle()
	}
}

// pendingReads counts the handles that one consumer has read from a block but not yet passed to
// done, which saves an atomic write per take. The delay only postpones the block's reuse. It refers
// to the block because a reference to the node would keep all later nodes alive.
type pendingReads struct {
	block *block
	count int
}

// moveTo reports the pending reads, and starts a count for b, which may be nil.
func (p *pendingReads) moveTo(b *block) {
	if p.count > 0 {
		p.block.done(p.count)
	}
	*p = pendingReads{block: b}
}

// hint returns the front hint for the handle at p.
func (b *node) hint(p place) int64 {
	if p.at >= blockSlots {
		return unsure
	}
	x := b.stamps[p.run].Load()
	if x&maxLife != b.life {
		return 0
	}
	if x&(1<<stampBits-1) == b.life { // invalidated, so a later slot is published
		return unsure
	}
	return int64(x)>>stampBits<<1 | 1
}

// len returns the approximate queue length. It includes pushes in progress and invalidated slots
// not yet skipped.
func (q *injector) len() int {
	h, t := q.head.Load(), q.tail.Load()
	if h == nil || t == nil {
		return 0
	}
	pushed := t.base + min(t.enq.Load(), blockSlots)
	taken := h.base + placeOf(h.deq.Load()).at
	return int(max(pushed, taken) - taken)
}
