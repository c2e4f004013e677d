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
		c.tickets.Store(s.addClass(className{c.fleet, c.name}, true))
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
	var mask mask
	var sh shares
	s.maskFor(caps, &mask)
	n := s.collectOwn(ls, func(c *class) bool { return Matches(caps, c.name) }, &mask, buf, &sh)
	return n + s.collect(nil, nil, &mask, buf[n:], &sh)
}

// collectOwn takes handles from ls and the shared queues in order, until buf is full or ls has no
// handle whose class the owner runs.
func (s *Scheduler) collectOwn(ls *Lanes, runs func(*class) bool, mask *mask, buf []Handle, sh *shares) (n int) {
	for n < len(buf) {
		c, own := choice{s: s, sh: sh}, (*affinityLane)(nil)
		for _, l := range *ls.all.Load() {
			if millis, ok := l.oldest(); ok && runs(l.class) && c.consider(l.class.front, l.class.id, nil, l.band, millis) {
				own = l
			}
		}
		if own == nil {
			break
		}
		if queued := (choice{s: s, sh: sh, now: c.now}); queued.pick(nil, mask) {
			q := &queued.best
			if c.best.shared = c.best.shared || q.shared; q.band == own.band {
				c.best.millis -= s.cfg.AgingMillis
			}
			if c.consider(q.front, q.class, nil, q.band, q.millis) {
				own = nil
			}
		}
		room, k := buf[n:], 0
		if c.best.others {
			room = room[:1]
		}
		if own != nil {
			k, _ = own.take(room, own.tail.Load())
		} else {
			k = c.best.take(s, room)
		}
		if n += k; c.best.shared {
			sh.charge(c.best.front, k)
		}
	}
	return n
}
