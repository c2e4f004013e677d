package lease

// wheel is a two-level timing wheel with one timer per slot (Varghese and Lauck, SOSP '87). Buckets
// are intrusive lists, so arming and disarming are O(1) and rarely allocate. A timer is revisited
// once per rotation of the far ring (18 hours), and once when it moves to the near ring. The zero
// value is ready to use. The lease table's lock guards it.
type wheel struct {
	near    [wheelBuckets]uint32 // one bucket per tick; link number + 1, or 0 if empty
	far     [wheelBuckets]uint32 // one bucket per rotation of near
	links   []wheelLink          // one for each of the first linkedSlots, then one for each page
	pages   []*timerPage         // nil: no slot is armed. See wheel_pages.go
	fired   []uint32             // buffer reused by advance
	at      int64                // last tick processed
	pending int                  // armed slots
	listed  int                  // armed links

	fewLinks uint32 // in a simulation, it replaces linkedSlots
}

type wheelLink struct {
	next, prev uint32 // link number + 1; prev of a first element is 0
	due        int64  // due time in ms, rounded to a tick, plus the isFar flag; 0 if not armed
}

const (
	wheelTickMillis = 64
	wheelBuckets    = 1024
	isFar           = 1 // flag in due: the timer is in the far ring
)

func (l *wheelLink) tick() int64 { return l.due / wheelTickMillis }

// head returns the bucket of an armed link.
func (w *wheel) head(l *wheelLink) *uint32 {
	if l.due&isFar != 0 {
		return &w.far[l.tick()/wheelBuckets%wheelBuckets]
	}
	return &w.near[l.tick()%wheelBuckets]
}

// arm sets or replaces a slot's timer.
func (w *wheel) arm(slot uint32, dueMillis int64) {
	w.disarm(slot)
	w.pending++
	// A timer in the past fires on the next tick.
	tick := max((dueMillis+wheelTickMillis-1)/wheelTickMillis, w.at+1)
	if slot < w.linkedSlots() {
		w.insert(slot, tick)
	} else {
		w.armPaged(slot, tick)
	}
}

// insert adds a link that is in no bucket.
func (w *wheel) insert(link uint32, tick int64) {
	for int(link) >= len(w.links) {
		w.links = append(w.links, wheelLink{})
	}
	l := &w.links[link]
	if l.due == 0 {
		w.listed++
	}
	l.due = tick * wheelTickMillis
	if tick-w.at >= wheelBuckets {
		l.due |= isFar
	}
	head := w.head(l)
	l.next, l.prev = *head, 0
	if l.next != 0 {
		w.links[l.next-1].prev = link + 1
	}
	*head = link + 1
}

// disarm cancels a slot's timer, if any.
func (w *wheel) disarm(slot uint32) {
	var wasArmed bool
	if slot < w.linkedSlots() {
		wasArmed = w.unlink(slot)
	} else {
		wasArmed = w.disarmPaged(slot)
	}
	if wasArmed {
		w.pending--
	}
}

func (w *wheel) linked(link uint32) bool { return int(link) < len(w.links) && w.links[link].due != 0 }

// unlink removes a link from its bucket, and reports whether it was in one.
func (w *wheel) unlink(link uint32) bool {
	if !w.linked(link) {
		return false
	}
	l := &w.links[link]
	if l.prev != 0 {
		w.links[l.prev-1].next = l.next
	} else {
		*w.head(l) = l.next
	}
	if l.next != 0 {
		w.links[l.next-1].prev = l.prev
	}
	*l = wheelLink{}
	w.listed--
	return true
}

// advance disarms every timer that is due at nowMillis and passes its slot to the callback, which may arm the
// timer again.
func (w *wheel) advance(nowMillis int64, due func(slot uint32)) {
	now := nowMillis / wheelTickMillis
	switch {
	case w.listed == 0:
		w.at = max(w.at, now)
	case w.at == 0 || now-w.at > wheelBuckets: // the first time, or after a long pause
		w.rewind(now - 1)
	}
	fired := w.fired[:0]
	for w.at < now {
		if w.at++; w.at%wheelBuckets == 0 {
			w.cascade()
		}
		// All timers in a near bucket are due in the same tick.
		for head := &w.near[w.at%wheelBuckets]; *head != 0; {
			link := *head - 1
			w.unlink(link)
			if link < w.linkedSlots() {
				fired = append(fired, link)
			} else {
				fired = w.firePage(link-w.linkedSlots(), fired)
			}
		}
	}
	w.pending -= len(fired)
	for _, s := range fired {
		due(s)
	}
	w.fired = fired[:0]
}

// cascade moves the timers of the new rotation to the near ring.
func (w *wheel) cascade() {
	turn := w.at / wheelBuckets
	head := &w.far[turn%wheelBuckets]
	s := *head
	*head = 0
	for s != 0 {
		slot := s - 1
		s = w.links[slot].next
		w.insert(slot, w.links[slot].tick())
	}
}

// rewind reinserts all timers relative to the given tick.
func (w *wheel) rewind(at int64) {
	clear(w.near[:])
	clear(w.far[:])
	w.at = at
	for i := range w.links {
		if l := &w.links[i]; l.due != 0 {
			w.insert(uint32(i), max(l.tick(), at+1))
		}
	}
}

// reset cancels all timers.
func (w *wheel) reset() {
	clear(w.near[:])
	clear(w.far[:])
	w.links, w.pending = w.links[:0], 0
	w.listed = 0
	w.pages = nil
}
