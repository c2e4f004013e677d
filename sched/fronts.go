package sched

import "sync/atomic"

// front summarizes a class's queues in one cache line. The queues themselves span about twenty
// lines, so comparing them directly would cause many cache misses.
//
// The values in oldest are hints and may be stale; the take that follows verifies them. A hint is
// never lost. A producer publishes (1) and then raises a zero hint (2). A consumer zeroes the hint
// (3) and then rechecks the queue (4). Either 3 precedes 2, or 1 precedes 4. Wake-ups do not depend
// on hints, because a worker checks the queues themselves before it parks.
//
// A take that drains a queue sets its hint to unsure, which makes later comparisons inspect the
// queue. A queue that is drained repeatedly, as most are, thus causes no writes here. Leaving the
// old hint in place would make the queue look old forever and starve lower bands
// (TestNoStarvation).
type front struct {
	oldest    [bands]atomic.Int64 // per band: oldest ready time<<1 | 1, or unsure, or 0 if empty
	stride    atomic.Uint64       // virtual-time cost of a handle; see shares
	fleet     uint32
	overtaken overtakes
	classKind
	_ [13]byte
}

// classKind is zero for the classes that ClassOf returns.
type classKind struct {
	tickets bool // its queues hold tickets for affinity lanes instead of handles
	started bool // see StartedClass
	part    bool // its queues count as those of another class
}

const unsure = 2 // hint meaning that the queue must be inspected

// fronts stores the front of every class contiguously. Pages are never moved or freed.
type fronts struct {
	pages atomic.Pointer[[]*frontPage]
}

const frontsInPage = 512

type frontPage [frontsInPage]front

func (x *fronts) of(c Class) *front {
	return &(*x.pages.Load())[c/frontsInPage][c%frontsInPage]
}

// add allocates the front of a class. The caller must hold the scheduler's lock.
func (x *fronts) add(c Class) *front {
	var pages []*frontPage
	if p := x.pages.Load(); p != nil {
		pages = *p
	}
	if k := int(c / frontsInPage); k >= len(pages) {
		more := make([]*frontPage, k+1)
		for j := copy(more, pages); j <= k; j++ {
			more[j] = new(frontPage)
		}
		x.pages.Store(&more)
	}
	return x.of(c)
}

// raiseHint sets a zero hint to the ready time just pushed. A non-zero hint is kept, because it belongs
// to an older handle or a consumer will correct it.
func (s *Scheduler) raiseHint(f *front, b Band, millis int64) {
	if f.oldest[b].CompareAndSwap(0, millis<<1|1) {
		s.changes.Add(1) // pairs with the load in takeSole
	}
}

// show stores a non-zero hint. It increments changes based on the swapped-out value, because an
// earlier load may be stale.
func (s *Scheduler) show(hint *atomic.Int64, x int64) {
	if hint.Swap(x) == 0 {
		s.changes.Add(1)
	}
}

// refreshHint refreshes a queue's hint from the queue and returns it.
func (s *Scheduler) refreshHint(c *class, b int) int64 {
	hint := &c.front.oldest[b]
	for {
		old := hint.Load()
		if _, _, millis, ok := c.bands[b].front(); ok {
			x := millis<<1 | 1
			if old != x {
				s.show(hint, x)
			}
			return x
		}
		if old == 0 {
			return 0
		}
		hint.Store(0)
	}
}

// classQueue identifies the injector of one class and band.
type classQueue struct {
	front *front // nil if unset
	class Class
	band  Band
}

// take takes handles and updates the hint.
func (q *classQueue) take(s *Scheduler, buf []Handle) int {
	n, next := s.class(q.class).bands[q.band].take(buf)
	q.setHint(s, next)
	return n
}

// setHint records the hint that a take returned, unless the current hint is unsure.
func (q *classQueue) setHint(s *Scheduler, next int64) {
	if next == 0 {
		next = unsure // the next reader sets it to 0 if the queue is still empty
	}
	hint := &q.front.oldest[q.band]
	if old := hint.Load(); old != next && old != unsure {
		s.show(hint, next)
	}
}

// takeFast is the fast path for a worker that had only one non-empty queue. It takes from that queue
// as long as no other can have received work. After maxMisses empty attempts it falls back to a
// full search.
func (w *Worker) takeFast(buf []Handle) (n int, sole bool) {
	if n, sole = w.takeSole(buf); n > 0 {
		w.misses = 0
	} else if sole {
		w.misses++
		sole = w.misses < maxMisses && w.s.laned.empty()
	}
	if !sole {
		w.sole.front = nil
	}
	return n, sole || n > 0
}

// maxBatchBackOff caps the pause in takeSole at 128·32 loop iterations, about 2 µs.
const maxBatchBackOff = 128

// takeSole takes up to len(buf) handles from w.sole. sole is false if another queue may have work.
func (w *Worker) takeSole(buf []Handle) (n int, sole bool) {
	paused := false
	for w.s.changes.Load() == w.changes {
		k, next := w.soleQueue.take(buf[n:])
		w.sole.setHint(w.s, next)
		n += k
		if next == 0 || n == len(buf) {
			return n, true
		}
		if next == unsure { // the end of a block, or an invalidated slot
			continue
		}
		// A producer published during this take. Let it get ahead once, or every handle would move
		// the same cache lines between the two CPUs.
		if paused {
			return n, true
		}
		paused = true
		backOff(uint32(min(len(buf)-n, maxBatchBackOff)))
	}
	return n, false
}

// source is a candidate injector or lane, with the data used to select it.
type source struct {
	classQueue
	lane   *lane // if this and own are nil, the source is the injector
	own    *affinityLane
	millis int64 // ready time of its oldest handle
	shared bool  // another fleet has work as well
	others bool  // there were other candidates
}

func (x *source) take(s *Scheduler, buf []Handle) int {
	if x.lane != nil {
		return x.lane.take(buf)
	}
	if x.own != nil {
		n, _ := x.own.take(buf, x.own.tail.Load())
		return n
	}
	if x.front.tickets {
		if x.classQueue.take(s, buf[:1]) == 0 {
			return 0
		}
		return s.stealFor(buf)
	}
	return x.classQueue.take(s, buf)
}

// choice selects the next source for one consumer.
type choice struct {
	s        *Scheduler
	sh       *shares
	now      int64 // 0 until first needed
	best     source
	mixed    bool   // under StrictPriority: the candidates differ in more than their ready times
	oldestOf *front // if set, the choice is by age, within the fleet of this class
}

// visible holds the queues from which a consumer can take.
type visible struct {
	mask  *mask
	sets  []*laneSet
	lanes *Lanes            // may be nil
	runs  func(*class) bool // selects among lanes
}

// consider replaces best if the candidate ranks higher, and reports whether it did.
func (c *choice) consider(f *front, id Class, l *lane, b Band, millis int64) bool {
	if !c.prefers(f, Position{b, f.started, millis}) {
		return false
	}
	best := &c.best
	best.classQueue = classQueue{f, id, b}
	best.lane, best.own = l, nil
	best.millis = millis
	return true
}

// prefers compares a candidate with best, first by fleet virtual time and then by priority.
func (c *choice) prefers(f *front, p Position) bool {
	best := &c.best
	if c.oldestOf != nil {
		return f.fleet == c.oldestOf.fleet && (best.front == nil || p.older(best.position()))
	}
	if best.front == nil {
		return true
	}
	best.others = true
	strict := c.s.cfg.StrictPriority
	c.mixed = c.mixed || strict && p.level() != best.position().level()
	if f.fleet != best.front.fleet {
		best.shared = true
		if mine, its := c.sh.of(f), c.sh.of(best.front); mine != its {
			return mine < its
		}
	}
	if strict {
		return p.Compare(best.position()) < 0
	}
	return c.before(p.Band, p.ReadyMillis)
}

// before reports whether a candidate has priority over best. One band is equivalent to AgingMillis
// of waiting. The clock is read at most once, and only if needed.
func (c *choice) before(b Band, millis int64) bool {
	y := &c.best
	if millis == y.millis {
		return b > y.band
	}
	if c.now == 0 {
		c.now = max(c.s.cfg.NowMillis(), 1)
	}
	aging := c.s.cfg.AgingMillis
	mine, its := min(millis, c.now)-int64(b)*aging, min(y.millis, c.now)-int64(y.band)*aging
	return mine < its || mine == its && b > y.band
}

// pick selects the best source among the worker's own lanes and the injectors of the classes in
// mask. It returns false if all are empty.
func (c *choice) pick(own []*laneSet, mask *mask) bool {
	s := c.s
	c.best = source{}
	c.mixed = false
	for _, ls := range own {
		for b := range ls.bands {
			if l := ls.bands[b].Load(); l != nil {
				if millis, ok := l.oldest(); ok {
					c.consider(ls.class.front, ls.class.id, l, Band(b), millis)
				}
			}
		}
	}
	if !s.ready.empty() {
		s.eachClass(&s.ready, mask, func(id Class) bool {
			f := s.fronts.of(id)
			if !c.hinted(f, id) && s.settle(s.class(id)) {
				c.hinted(f, id)
			}
			return true
		})
	}
	return c.best.front != nil
}

// hinted considers a class's queues based on their hints. It returns false if all hints are empty.
func (c *choice) hinted(f *front, id Class) (some bool) {
	for b := range f.oldest {
		x := f.oldest[b].Load()
		if x == unsure {
			x = c.s.refreshHint(c.s.class(id), b)
		}
		if x != 0 {
			some = true
			c.consider(f, id, nil, Band(b), x>>1)
		}
	}
	return some
}
