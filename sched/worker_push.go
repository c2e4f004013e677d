package sched

import "slices"

// Push queues a task in the worker's own lane, where other workers can steal it. If the lane is
// full, its oldest handles move to the class's queue. Push is wait-free if the lane has space and
// no worker is waiting, and otherwise lock-free. The first push of a class takes a lock.
func (w *Worker) Push(h Handle, c Class, b Band, readyMillis int64) {
	l := w.hot
	if l == nil || w.band != b || w.class != c {
		if l = w.laneFor(c, min(b, bands-1)); l == nil {
			w.s.Push(h, c, b, readyMillis)
			return
		}
	}
	w.changes = 0
	if !l.put(h, readyMillis) {
		if w.spill(); !l.put(h, readyMillis) { // a thief has pinned the lane
			w.s.Push(h, c, b, readyMillis)
			return
		}
	}
	if s := w.s; w.closed.Load() || !s.waiting.empty() || !s.announced.Load() {
		w.published(1)
	}
}

// spill publishes the hot lane and, if it is full, moves its oldest handles to the class's queue.
func (w *Worker) spill() {
	w.Flush()
	if w.hot.freeSlots(1) > 0 {
		return
	}
	var xs [stealRun]item
	if n, _ := w.hot.steal(xs[:], 2); n > 0 {
		w.s.push(w.last.class, w.band, xs[:n])
	}
}

// PushLater is like Push, but defers publishing the task to other workers. Tasks are published
// after publishRun pushes, on the next TryTake, Take, Push or Flush, or by PushLater if a worker is
// waiting. Use it for the children of a short task: handles that the worker takes back itself cost
// no atomic operation. Call Flush before long-running work.
func (w *Worker) PushLater(h Handle, c Class, b Band, readyMillis int64) {
	l := w.hot
	if l == nil || w.band != b || w.class != c {
		if l = w.laneFor(c, min(b, bands-1)); l == nil {
			w.s.Push(h, c, b, readyMillis)
			return
		}
	}
	if !l.add(h, readyMillis) {
		w.s.Push(h, c, b, readyMillis)
		return
	}
	w.changes = 0
	if l.next-l.publishedTail >= publishRun || !w.s.waiting.empty() || w.closed.Load() {
		w.Flush()
	}
}

// Flush publishes what PushLater left unpublished.
func (w *Worker) Flush() {
	if l := w.hot; l != nil && l.unpublished() {
		n := int(l.next - l.publishedTail)
		l.publish()
		w.published(n)
	}
}

// PushBatch pushes several tasks and publishes those with the same class and band together.
func (w *Worker) PushBatch(list []Item) {
	for len(list) > 0 {
		part := list[:min(len(list), takeRun)]
		list = list[len(part):]
		if x := &part[0]; sameQueue(part) {
			w.push(x.Class, min(x.Band, bands-1), part)
			continue
		}
		r := runs{list: part}
		for r.next() {
			w.push(r.class, r.band, r.xs[:r.n])
		}
	}
}

// push queues xs in one lane and sends any overflow to the class's queue.
func (w *Worker) push(c Class, b Band, xs []item) {
	l := w.laneFor(c, b)
	if l == nil { // closed
		w.s.push(w.s.class(c), b, xs)
		return
	}
	w.changes = 0
	w.Flush()
	n := l.push(xs)
	if n < len(xs) {
		w.s.push(w.last.class, b, xs[n:])
	}
	if n > 0 {
		w.published(n)
	}
}

// laneFor returns the lane of a class and band and makes it the hot lane. It returns nil if the
// worker is closed.
func (w *Worker) laneFor(id Class, b Band) *lane {
	if w.hot != nil {
		if w.last.class.id == id && w.band == b {
			return w.hot
		}
		w.Flush()
	}
	ls := w.last
	if ls == nil || ls.class.id != id {
		if ls = w.setFor(id); ls == nil {
			return nil
		}
	}
	l := ls.bands[b].Load()
	if l == nil {
		l = newLane()
		ls.bands[b].Store(l)
		w.lanes++
	}
	w.last, w.hot, w.class, w.band = ls, l, id, b
	return l
}

// published wakes waiting workers after n handles are published in the hot lane.
func (w *Worker) published(n int) {
	if w.closed.Load() { // pairs with Close, which stores closed before retire drains
		w.drain(w.last)
	}
	if s := w.s; !s.waiting.empty() || !s.announced.Load() {
		s.wakeWorkers(w.last.class, n)
	}
}

// setFor returns the worker's lanes for a class, creating the set if needed.
func (w *Worker) setFor(id Class) *laneSet {
	for _, ls := range w.sets {
		if ls.class.id == id {
			return ls
		}
	}
	s := w.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.closed.Load() {
		return nil
	}
	c := s.class(id)
	ls := &laneSet{class: c, owner: w}
	sets := append(slices.Clone(*c.lanes.Load()), ls)
	c.lanes.Store(&sets)
	s.laned.set(uint32(id))
	w.sets = append(w.sets, ls)
	return ls
}
