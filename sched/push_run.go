package sched

// PushRun is a faster PushBatch for handles with the same class, band and ready time.
func (s *Scheduler) PushRun(list []Handle, id Class, b Band, readyMillis int64) {
	c := s.class(id)
	b = min(b, bands-1)
	for len(list) > 0 {
		part := list[:min(len(list), takeRun)]
		list = list[len(part):]
		if s.waiting.empty() {
			c.bands[b].pushRun(part, readyMillis)
			s.queued(c, b, readyMillis, len(part))
			continue
		}
		var xs [takeRun]item
		for i, h := range part {
			xs[i] = item{Handle: h, ReadyMillis: readyMillis}
		}
		s.push(c, b, xs[:len(part)])
	}
}

// PushRun is a faster PushBatch for handles with the same class, band and ready time.
func (w *Worker) PushRun(list []Handle, c Class, b Band, readyMillis int64) {
	l := w.hot
	if l == nil || w.band != b || w.class != c {
		b = min(b, bands-1)
		if l = w.laneFor(c, b); l == nil {
			w.s.PushRun(list, c, b, readyMillis)
			return
		}
	}
	w.changes = 0
	if l.unpublished() {
		w.Flush()
	}
	n := l.pushRun(list, readyMillis)
	if s := w.s; n > 0 && (w.closed.Load() || !s.waiting.empty() || !s.announced.Load()) {
		w.published(n)
	}
	if n < len(list) {
		w.s.PushRun(list[n:], c, b, readyMillis)
	}
}
