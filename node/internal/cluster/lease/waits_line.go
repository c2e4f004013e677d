package lease

// Thousands of attempts that each run into a connect timeout would occupy the workers for hours. The tasks of a stalled
// group therefore wait in its line after their delays, and are offered in order: the queue holds only as many as took
// offerMillis together, and at least one. Each lease offers the next task, so no worker idles.
//
// A task from the line yields at first: it has the lowest priority, unless it is critical. For each other task that
// overtakes the line, one goes first in its own priority, so the two kinds alternate however many workers there are. A
// table does not see the leases of other shards, so a task also stops yielding after yieldFactor times the duration of
// its last attempt.

import (
	"slices"

	"github.com/quorate/quorate/sched"
)

const (
	offerMillis    = 1_000
	yieldFactor    = 8
	maxGroupAgents = 4096
)

// turn is the place of a released task in the scheduler's order.
type turn uint8

const (
	turnOrdinary turn = iota
	turnLast
	turnFirst
)

func (s *slot) turn() turn {
	if s.wait == nil || s.raised > 0 {
		return turnOrdinary
	}
	return s.wait.turn
}

// keepsWaiting reports whether a task belongs in its group's line. A few slow tasks would take minutes to stall their group.
func (s *slot) keepsWaiting() bool {
	slowRepeat := s.wait != nil && s.wait.releases > 1 && s.wait.tookMillis >= offerMillis
	return slowRepeat || s.stalled()
}

// enqueue appends the entry of a ready task to out, unless the task must wait in its group's line.
func (d *Table) enqueue(i uint32, out []Ready) []Ready {
	s := d.slot(i)
	if !s.keepsWaiting() || d.nearDeadline(s) {
		return append(out, d.ready(i))
	}
	g := s.wait.group
	s.wait.endOffer()
	if len(g.line) == 0 && g.offeredMillis+s.wait.tookMillis < offerMillis {
		return append(out, d.offer(i, turnOrdinary))
	}
	g.line = append(g.line, d.setAside(i))
	d.mu.waits.lined[g] = struct{}{}
	return d.advanceLine(g, out)
}

// nearDeadline reports whether half of a task's time has passed. A critical task has no timer for that moment.
func (d *Table) nearDeadline(s *slot) bool {
	return s.brief.DeadlineMillis > 0 && raiseAt(&s.brief, 0) <= d.Now()+d.Offset()
}

// setAside keeps a ready task out of the queue until its handle is passed to takeAside, or its deadline nears.
func (d *Table) setAside(i uint32) sched.Handle {
	s := d.slot(i)
	s.deferred = true
	s.nextTry = 0
	s.gen++
	d.rearm(i)
	return d.handle(i, s.gen)
}

func (s *slot) isAside() bool { return s.deferred && s.nextTry == 0 && s.waits() }

// takeAside removes the first task that is still set aside from a list.
func (d *Table) takeAside(list *[]sched.Handle) (uint32, bool) {
	for len(*list) > 0 {
		i, ok := d.slotOf((*list)[0])
		*list = (*list)[1:]
		if ok && d.slot(i).isAside() {
			d.slot(i).deferred = false
			return i, true
		}
	}
	return 0, false
}

// advanceLine offers as many of a group's tasks as the queue may hold.
func (d *Table) advanceLine(g *waitGroup, out []Ready) []Ready {
	for len(g.line) > 0 && g.offeredMillis < offerMillis {
		out = d.offerNext(g, turnLast, out)
	}
	return out
}

func (d *Table) offerNext(g *waitGroup, t turn, out []Ready) []Ready {
	if i, ok := d.takeAside(&g.line); ok {
		out = append(out, d.offer(i, t))
	}
	return out
}

func (d *Table) offer(i uint32, t turn) Ready {
	s := d.slot(i)
	w, now := s.wait, d.Now()
	w.turn = t
	w.offerEnds = now + yieldFactor*max(w.tookMillis, offerMillis)
	w.group.offeredMillis += w.tookMillis
	s.brief.ReadyMillis = now + d.Offset()
	d.rearm(i)
	r := d.ready(i)
	switch t {
	case turnLast:
		w.group.yielding = d.appendHandle(w.group.yielding, r.Handle, len(w.group.tasks))
	case turnFirst:
		w.group.promoted = d.appendHandle(w.group.promoted, r.Handle, len(w.group.tasks))
	}
	return r
}

// appendHandle appends to a list that has at most live valid handles. It removes the stale ones when they dominate.
func (d *Table) appendHandle(list []sched.Handle, h sched.Handle, live int) []sched.Handle {
	if len(list) >= 2*live {
		list = slices.DeleteFunc(list, func(h sched.Handle) bool { return h != d.handle(uint32(h), d.generation(uint32(h))) })
	}
	return append(list, h)
}

func (g *waitGroup) addAgent(agent string) {
	if g.agents == nil || len(g.agents) >= maxGroupAgents {
		g.agents = map[string]struct{}{}
	}
	g.agents[agent] = struct{}{}
}

// overtakenBy reports whether an agent could have taken one of the group's tasks in place of another task.
func (g *waitGroup) overtakenBy(other groupKey, agent string) bool {
	if other.fleet != g.key.fleet || other.priority > g.key.priority {
		return false
	}
	_, serves := g.agents[agent]
	return serves || other.taskClass == g.key.taskClass
}

// alternate promotes one task of a line for each of an agent's new leases that has overtaken it. Promotions
// do not accumulate while the agents have no room for them, or a new task would wait behind the whole line.
func (d *Table) alternate(leased []groupKey, agent string, out []Ready) []Ready {
	for _, other := range leased {
		for g := range d.mu.waits.lined {
			if g.overtakenBy(other, agent) && d.queuedPromotions(g) < max(len(leased), len(g.agents)) {
				out = d.promoteNext(g, out)
			}
		}
	}
	return out
}

// queuedPromotions returns the number of promotions since the oldest one that is still queued, inclusive.
func (d *Table) queuedPromotions(g *waitGroup) int {
	for len(g.promoted) > 0 {
		if i, ok := d.slotOf(g.promoted[0]); ok && d.slot(i).waits() {
			break
		}
		g.promoted = g.promoted[1:]
	}
	return len(g.promoted)
}

// promoteNext lets the group's next task go first in its priority.
func (d *Table) promoteNext(g *waitGroup, out []Ready) []Ready {
	for len(g.yielding) > 0 {
		i, ok := d.slotOf(g.yielding[0])
		g.yielding = g.yielding[1:]
		if ok && d.slot(i).turn() == turnLast {
			d.slot(i).wait.endOffer()
			d.slot(i).gen++
			return append(out, d.offer(i, turnFirst))
		}
	}
	if len(g.line) == 0 {
		delete(d.mu.waits.lined, g)
	}
	return d.offerNext(g, turnFirst, out)
}

func (w *wait) endOffer() {
	if w.turn == turnLast {
		w.turn = turnOrdinary
	}
	if w.offerEnds != 0 {
		w.offerEnds = 0
		w.group.offeredMillis -= w.tookMillis
	}
}

// offerExpired promotes a task that no worker has taken. It also offers the next one, which may suit other workers.
func (d *Table) offerExpired(i uint32, out []Ready) []Ready {
	s := d.slot(i)
	yielded := s.wait.turn == turnLast
	s.wait.endOffer()
	if yielded && s.waits() {
		s.wait.turn = turnFirst
		s.gen++
		out = append(out, d.ready(i))
	}
	return d.advanceLine(s.wait.group, out)
}
