package sched

// Support for workers in other processes. Such a worker waits here without a goroutine (Watch). If several
// schedulers have work for it, it compares the fronts of their queues and takes from the best one (TakeFront).

// Watch is the non-blocking form of [Worker.Take]. It registers the worker as waiting, and calls ready once when
// Take would wake up. ready may run on any goroutine, including the caller's, and must not block. The owner must
// then call [Worker.Resume], and until then must not take handles or call Close.
func (w *Worker) Watch(buf []Handle, ready func()) {
	w.ready = ready
	if !w.register(buf) && w.s.waiting.clear(w.index) {
		ready()
	}
}

// Resume ends a [Worker.Watch], and returns the number of handles that were written to its buffer.
func (w *Worker) Resume() int {
	w.since.Store(0)
	w.woken.Store(false)
	w.buf, w.ready = nil, nil
	w.passDuty()
	return w.given
}

// OfferBest compares up to 32 waiting workers, and gives a task to the one with the highest positive gain. It
// reports whether it did. It is lock-free, and never queues the task.
func (s *Scheduler) OfferBest(h Handle, id Class, gain func(worker string) float64) bool {
	c := s.class(id)
	var best *Worker
	most, seen := 0.0, 0
	s.eachWaiting(c, c.turn.Load(), func(i uint32) bool {
		if w := s.worker(i); w != nil {
			if x := gain(w.name); x > most {
				best, most = w, x
			}
		}
		seen++
		return seen < rankChoices
	})
	if best == nil {
		return false
	}
	w := s.takeAt(c, best.index)
	if w == best {
		w.buf[0] = h
		w.send(1, nil)
	} else if w != nil { // the index was reassigned
		w.send(0, nil)
	}
	return w == best
}

// Front describes the queue of one class and band.
type Front struct {
	Fleet, Capability string
	Band              Band
	Weight            int   // of the fleet
	Queued            int   // exact only when quiescent
	OldestMillis      int64 // ready time of the first handle
	Started           bool  // see [Scheduler.StartedClass]
}

func (c *class) describe(b Band, queued int, millis int64) Front {
	return Front{Fleet: c.fleet, Capability: c.name, Band: b, Weight: int(oneTurn / c.front.stride.Load()), Queued: queued, OldestMillis: millis, Started: c.front.started}
}

// frontOf describes the injector of one band.
func (c *class) frontOf(b Band) Front {
	if _, _, millis, ok := c.bands[b].front(); ok {
		return c.describe(b, max(c.bands[b].len(), 1), millis)
	}
	return Front{}
}

// sharedFront is frontOf, including partitions and the released handles of affinity lanes. first is the class of the
// oldest queue.
func (c *class) sharedFront(b Band) (f Front, first *class) {
	f, first = c.frontOf(b), c
	for _, part := range *c.parts.Load() {
		x := part.frontOf(b)
		queued := f.Queued + x.Queued
		if x.Queued > 0 && (f.Queued == 0 || x.OldestMillis < f.OldestMillis) {
			f, first = x, part
		}
		f.Queued = queued
	}
	return f, first
}

// Front describes the shared queue of a class and band. It returns the zero value if the queue is empty.
func (s *Scheduler) Front(id Class, b Band) Front {
	f, _ := s.class(id).sharedFront(min(b, bands-1))
	return f
}

// EachFront calls fn for every non-empty shared queue. Like [Scheduler.Depths], it re-arms OnBacklog.
func (s *Scheduler) EachFront(fn func(Front)) {
	s.announced.Store(false)
	for _, c := range *s.classes.Load() {
		for b := Band(0); b < bands && !c.front.part; b++ {
			if f, _ := c.sharedFront(b); f.Queued > 0 {
				fn(f)
			}
		}
	}
}

// EachFront calls fn for every non-empty shared queue that the worker can run. The released handles of affinity
// lanes count as a queue of their own, as does each partition.
func (w *Worker) EachFront(fn func(Front)) {
	w.s.eachClass(&w.s.ready, &w.mask, func(id Class) bool {
		for b := range Band(bands) {
			if f := w.s.class(id).frontOf(b); f.Queued > 0 {
				fn(f)
			}
		}
		return true
	})
}

// EachFront calls fn for every non-empty lane.
func (ls *Lanes) EachFront(fn func(Front)) {
	for _, l := range *ls.all.Load() {
		head := l.head.Load()
		if millis, ok := l.oldest(); ok {
			fn(l.class.describe(l.band, int(l.tail.Load()-head), millis))
		}
	}
}

// TakeFront takes up to len(buf) handles from the shared queue of a class and band. It is lock-free.
func (s *Scheduler) TakeFront(id Class, b Band, buf []Handle) (n int) {
	b = min(b, bands-1)
	for n < len(buf) {
		f, first := s.class(id).sharedFront(b)
		if f.Queued == 0 {
			break
		}
		from := source{classQueue: classQueue{first.front, first.id, b}}
		n += from.take(s, buf[n:])
	}
	return n
}

// TakeFirst is like [Scheduler.TakeFront], but also returns the front that it found, and never passes over that front. If
// the first entry stands for a released handle that has left its lane, TakeFirst discards the entry and takes nothing.
// It may also take nothing if it competes with another consumer. The queue was empty only if the front is the zero value.
func (s *Scheduler) TakeFirst(id Class, b Band, buf []Handle) (n int, f Front) {
	b = min(b, bands-1)
	f, first := s.class(id).sharedFront(b)
	if f.Queued == 0 || len(buf) == 0 {
		return 0, f
	}
	from := source{classQueue: classQueue{first.front, first.id, b}}
	if n = from.take(s, buf); n == 0 {
		return 0, f
	}
	return n + s.TakeFront(id, b, buf[n:]), f
}

// TakeFront takes up to len(buf) handles, released or not, from the lanes of a class and band. It is lock-free.
func (ls *Lanes) TakeFront(id Class, b Band, buf []Handle) (n int) {
	for n < len(buf) {
		var first *affinityLane
		var oldest int64
		for _, l := range *ls.all.Load() {
			millis, ok := l.oldest()
			matches := ok && l.class.id == id && l.band == min(b, bands-1)
			if matches && (first == nil || millis < oldest) {
				first, oldest = l, millis
			}
		}
		if first == nil {
			break
		}
		k, _ := first.take(buf[n:], first.tail.Load())
		n += k
	}
	return n
}
