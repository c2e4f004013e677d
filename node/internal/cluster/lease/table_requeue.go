package lease

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/sched"
)

// Unlease cancels a pending lease that the ledger rejected. The task is requeued after a delay,
// because the same agent may be the next to request work.
func (d *Table) Unlease(id ledger.TaskID, nowMillis int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i, ok := d.find(id); ok && d.slot(i).leasing {
		s := d.slot(i)
		s.leasing, s.deferred, s.nextTry = false, true, nowMillis+ProposeAgainMs/4
		s.refuse()
		d.unlinkHolder(i)
		s.gen++
		d.rearm(i)
	}
}

// Refused cancels a pending lease whose agent turned out to be ineligible. The caller must reassign or defer
// the task. ok is false if no lease is pending.
func (d *Table) Refused(id ledger.TaskID) (r Ready, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, ok := d.find(id)
	if !ok || !d.slot(i).leasing {
		return Ready{}, false
	}
	d.slot(i).leasing = false
	d.slot(i).refuse()
	d.unlinkHolder(i)
	d.slot(i).gen++
	return d.ready(i), true
}

// Defer takes a ready task out of the queue until atMillis.
func (d *Table) Defer(h sched.Handle, atMillis int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i, ok := d.slotOf(h); ok && d.slot(i).lease.Agent == "" {
		s := d.slot(i)
		s.deferred, s.nextTry = true, atMillis
		s.gen++
		d.rearm(i)
	}
}

// Withhold is like [Table.GiveBack], but keeps the task out of the queue until atMillis. It ignores a lease that the
// log may contain.
func (d *Table) Withhold(id ledger.TaskID, agent string, epoch uint64, atMillis int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, v := d.claim(id, agent, epoch)
	if v != ClaimValid {
		return
	}
	if s := d.slot(i); !s.ending && !s.brief.Logged && !s.lease.pinSent {
		s.deferred, s.nextTry = true, atMillis
		d.takeBack(i)
	}
}

// Again requeues all waiting tasks after their scheduling classes have changed.
func (d *Table) Again() {
	d.queueBacklog(func() slotFilter {
		if !d.mu.opened && !d.mu.fresh {
			return nil
		}
		return func(old bool) bool { return d.mu.opened || !old }
	})
}

// slotFilter selects tasks, given whether they predate the term.
type slotFilter func(old bool) bool

func (f slotFilter) selects(s *slot) bool { return s.waits() && !s.deferred && f(s.old) }

// queueBacklog calls prepare with the lock held. Unless the result is nil, it replaces the scheduler entries of the
// waiting tasks that the result selects. It releases the lock between steps, and stops if the term ends. A task that
// becomes ready meanwhile is queued by that change.
func (d *Table) queueBacklog(prepare func() slotFilter) {
	d.requeueing.Lock()
	defer d.requeueing.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	filter := prepare()
	if filter == nil {
		return
	}
	places := d.withdrawBacklog(filter)
	sort := func() { slices.SortFunc(places, backlogPlace.compare) }
	if len(places) < d.stepSlots {
		sort()
	} else if !d.unlocked(d.yield) || !d.unlocked(sort) {
		return
	}
	// The most urgent tasks come first, so agents may start on a step before the next one is queued.
	out := make([]Ready, 0, min(len(places), d.stepSlots))
	seen := map[backlogQueue]bool{}
	key := shardTerm{d.shard, d.mu.term}
	complete := d.mu.opened // places has all inherited tasks
	for len(places) > 0 {
		step := d.firstStep(places)
		places = places[len(step):]
		out = d.requeueStep(step, filter, out[:0])
		send := func() {
			markFirst(out, seen)
			d.push(out)
			if complete && len(places) > 0 && places[0].level() != step[0].level() {
				d.Takeovers.queuedAbove(key, places[0].level())
			}
		}
		if !d.yieldAfter(len(step)-1) || !d.unlocked(send) {
			return
		}
	}
}

// firstStep returns up to stepSlots of the leading places that have one level.
func (d *Table) firstStep(places []backlogPlace) []backlogPlace {
	size := 1
	for size < min(len(places), d.stepSlots) && places[size].level() == places[0].level() {
		size++
	}
	return places[:size]
}

// backlogPlace is the position of a waiting task in its shard's backlog.
type backlogPlace struct {
	sched.Position
	queuedAgo uint32 // orders the tasks of one millisecond
	slot      uint32
}

func (a backlogPlace) level() queueLevel { return levelOf(a.Position) }

func (a backlogPlace) compare(b backlogPlace) int {
	if a.Position != b.Position {
		return a.Position.Compare(b.Position)
	}
	return cmp.Or(cmp.Compare(b.queuedAgo, a.queuedAgo), cmp.Compare(a.slot, b.slot))
}

// withdrawBacklog makes the scheduler entries of the selected tasks stale. It returns their places, or nil if the term ends.
func (d *Table) withdrawBacklog(filter slotFilter) []backlogPlace {
	var steps [][]backlogPlace // growing one slice would allocate five times its size
	var places []backlogPlace
	var scratch slot
	queued := d.mu.queued
	for i := range uint32(d.mu.slotCount) {
		if s := d.withdraw(i, filter, &scratch); s != nil {
			if s.brief.DeadlineMillis > 0 {
				s.raised = max(s.raised, raises(&s.brief, d.Now()+d.Offset()))
			}
			at := sched.Position{Band: s.band(), Started: s.started(), ReadyMillis: s.brief.ReadyMillis}
			places = append(places, backlogPlace{at, uint32(queued - min(s.queued, queued)), i})
		}
		if len(places) == d.stepSlots {
			steps = append(steps, places)
			places = make([]backlogPlace, 0, d.stepSlots)
		}
		if !d.yieldAfter(int(i)) {
			return nil
		}
	}
	if len(steps) > 0 && !d.unlocked(func() { places = slices.Concat(append(steps, places)...) }) {
		return nil
	}
	return places
}

// withdraw makes the scheduler entry of slot i stale, and returns a view of the slot. It returns nil if the filter
// does not select the slot.
func (d *Table) withdraw(i uint32, filter slotFilter, scratch *slot) *slot {
	if s := d.slot(i); s != nil {
		if !filter.selects(s) {
			return nil
		}
		s.gen++
		return s
	}
	x := &d.mu.packed
	if b := x.shared(i); b == nil || b.State != ledger.StateReady {
		return nil
	}
	p := x.get(i)
	if !filter(p.old) || !filter.selects(d.expand(i, &p, scratch)) {
		return nil
	}
	p.gen++
	x.maxGen = max(x.maxGen, p.gen)
	x.set(i, &p)
	return scratch
}

// requeueStep appends new scheduler entries for the tasks that are still selected.
func (d *Table) requeueStep(places []backlogPlace, filter slotFilter, out []Ready) []Ready {
	for _, p := range places {
		if d.slot(p.slot) == nil && !d.wasPacked(p.slot) { // freed meanwhile
			continue
		}
		d.update(p.slot, func() {
			if s := d.slot(p.slot); filter.selects(s) {
				s.gen++ // a change may have queued the task since it was withdrawn
				r := d.ready(p.slot)
				r.Requeued = true
				r.inherited = s.old || !d.mu.fresh // without Begin, all tasks belong to the backlog
				out = append(out, r)
			}
		})
	}
	return out
}

// backlogQueue identifies one of the scheduler's queues.
type backlogQueue struct {
	taskClass
	band    sched.Band
	started bool
}

// markFirst sets Ready.First in the first entry of each queue that is not in seen, and adds those queues.
func markFirst(list []Ready, seen map[backlogQueue]bool) {
	for k := range list {
		r := &list[k]
		if queue := (backlogQueue{taskClass{r.Fleet, r.Capability}, r.Band, r.Started}); !seen[queue] {
			seen[queue] = true
			r.First = true
		}
	}
}

// Stale reports whether a handle no longer refers to a waiting task.
func (d *Table) Stale(h sched.Handle) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, ok := d.slotOf(h)
	return !ok || !d.slot(i).waits()
}
