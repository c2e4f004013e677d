package sched

// Thieves do not search affinity lanes. Releasing a handle queues a ticket, which names the lane and
// the position, in a companion class with the same fleet and capability. A worker that takes a ticket
// steals from that lane. Released handles thus compete with queued ones by fleet share, priority and
// age, waiting workers are woken as for any push, and a steal costs the same with any number of lanes.
//
// Every released handle has its own ticket until it is claimed. A ticket for a claimed position is
// discarded. A thief that finds an older handle in front of its own steals that one, and queues its
// ticket again.

// ticket returns the ticket for a position.
func (l *affinityLane) ticket(position uint64) Handle {
	return Handle(l.id)<<32 | Handle(uint32(position))
}

// queueTickets queues tickets for a lane. Tickets are never written into a waiting worker's buffer.
func (s *Scheduler) queueTickets(l *affinityLane, tickets []item) {
	c := s.ticketClass(l.class)
	c.bands[l.band].push(tickets)
	s.queued(c, l.band, tickets[0].ReadyMillis, len(tickets))
}

// ticketClass returns the companion class of c, creating it on first use.
func (s *Scheduler) ticketClass(c *class) *class {
	if t := c.tickets.Load(); t != nil {
		return t
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.tickets.Load() == nil {
		tickets := s.addClass(className{c.fleet, c.name}, classKind{tickets: true, started: c.front.started, part: true})
		c.addPart(tickets)
		c.tickets.Store(tickets)
	}
	return c.tickets.Load()
}

// stealFor replaces the ticket in buf[0] with a stolen handle. It returns 0 if the ticket is stale.
func (s *Scheduler) stealFor(buf []Handle) int {
	ticket := buf[0]
	found, ok := s.affinityLanes.Load(uint32(ticket >> 32))
	if !ok {
		return 0
	}
	l := found.(*affinityLane)
	tail := l.tail.Load()
	behind := uint64(uint32(tail) - uint32(ticket)) // a ticket has only the low half of its position
	if behind == 0 || behind > tail {
		return 0 // the ticket is from an earlier lane with the same ID
	}
	position := tail - behind
	millis := l.readyMillis(position)
	n, at := l.take(buf[:1], position+1)
	if n > 0 && at < position {
		s.queueTickets(l, []item{{Handle: ticket, ReadyMillis: millis}})
	}
	return n
}

// TryTakeOwn is like [Worker.TryTake] for a worker that serves the owner of ls. It also takes the
// owner's handles, released or not. Fleet shares and bands apply to them as to any others. Within a
// band they come first, unless another handle is older by more than Config.AgingMillis.
func (w *Worker) TryTakeOwn(ls *Lanes, buf []Handle) int {
	n := w.s.collectOwn(ls, func(c *class) bool { return w.mask.word(int(c.id)/wordBits)&bit(uint32(c.id)) != 0 }, &w.mask, buf, &w.shares)
	if n < len(buf) {
		n += w.TryTake(buf[n:])
	}
	return n
}

// TakeOwnFor is like [Scheduler.TakeFor] for a remote worker that serves the owner of ls. The order is
// that of [Worker.TryTakeOwn].
func (s *Scheduler) TakeOwnFor(ls *Lanes, caps []string, buf []Handle) int {
	var sh shares
	mask := maskOf(s.appendClassesFor(make([]Class, 0, stackClasses), caps))
	n := s.collectOwn(ls, func(c *class) bool { return Matches(caps, c.name) }, mask, buf, &sh)
	return n + s.collect(nil, nil, mask, buf[n:], &sh)
}

// collectOwn takes handles from ls and the shared queues in order, until buf is full or ls has no
// handle whose class the owner runs.
func (s *Scheduler) collectOwn(ls *Lanes, runs func(*class) bool, mask *mask, buf []Handle, sh *shares) (n int) {
	from := visible{mask: mask, lanes: ls, runs: runs}
	for n < len(buf) {
		c := choice{s: s, sh: sh}
		c.considerLanes(&from)
		if c.best.front == nil {
			break
		}
		if queued := (choice{s: s, sh: sh, now: c.now}); queued.pick(nil, mask) {
			q := &queued.best
			c.best.shared = c.best.shared || q.shared
			c.mixed = c.mixed || queued.mixed
			if q.band == c.best.band {
				c.best.millis -= s.cfg.AgingMillis
			}
			c.consider(q.front, q.class, nil, q.band, q.millis)
		}
		room := buf[n:]
		if c.best.others {
			room = room[:1]
		}
		k := c.takeInOrder(&from, room)
		n += k
		if c.best.shared {
			sh.charge(c.best.front, k)
		}
	}
	return n
}

// considerLanes considers the consumer's affinity lanes.
func (c *choice) considerLanes(from *visible) {
	if from.lanes == nil {
		return
	}
	for _, l := range *from.lanes.all.Load() {
		if millis, ok := l.oldest(); ok && from.runs(l.class) && c.consider(l.class.front, l.class.id, nil, l.band, millis) {
			c.best.own = l
		}
	}
}
