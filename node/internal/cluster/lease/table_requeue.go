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
	if i, ok := d.find(id); ok && d.mu.slots[i].leasing {
		s := d.mu.slots[i]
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
	if !ok || !d.mu.slots[i].leasing {
		return Ready{}, false
	}
	d.mu.slots[i].leasing = false
	d.mu.slots[i].refuse()
	d.unlinkHolder(i)
	d.mu.slots[i].gen++
	return d.ready(i), true
}

// Defer takes a ready task out of the queue until atMillis.
func (d *Table) Defer(h sched.Handle, atMillis int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i, ok := d.slotOf(h); ok && d.mu.slots[i].lease.Agent == "" {
		s := d.mu.slots[i]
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
	if s := d.mu.slots[i]; !s.ending && !s.brief.Logged && !s.lease.pinSent {
		s.deferred, s.nextTry = true, atMillis
		d.takeBack(i)
	}
}

// Again requeues all waiting tasks after their scheduling classes have changed.
func (d *Table) Again() {
	d.queueBacklog(func() []Ready {
		if !d.mu.opened && !d.mu.fresh {
			return nil
		}
		return d.backlog(func(s *slot) bool { return !s.deferred && (d.mu.opened || !s.old) })
	})
}

// queueBacklog calls collect with the lock held, and queues the tasks that it returns.
func (d *Table) queueBacklog(collect func() []Ready) {
	d.requeueing.Lock()
	defer d.requeueing.Unlock()
	d.mu.Lock()
	out := collect()
	d.mu.Unlock()
	if len(out) > 0 {
		d.push(out)
	}
}

// backlogPlace is the position of a waiting task in its shard's backlog.
type backlogPlace struct {
	readyMillis int64
	queuedAgo   uint32 // orders the tasks of one millisecond
	slot        uint32
}

func (a backlogPlace) compare(b backlogPlace) int {
	return cmp.Or(cmp.Compare(a.readyMillis, b.readyMillis), cmp.Compare(b.queuedAgo, a.queuedAgo), cmp.Compare(a.slot, b.slot))
}

// backlog returns new scheduler entries for the waiting tasks that match, oldest first, or nil if the term ends. Call with
// the lock held, which it releases between steps. A task that becomes ready meanwhile is queued by that change.
func (d *Table) backlog(match func(*slot) bool) (out []Ready) {
	var places []backlogPlace
	var scratch slot
	queued := d.mu.queued
	for i := range len(d.mu.slots) {
		if s := d.view(uint32(i), &scratch); s.waits() && match(s) {
			places = append(places, backlogPlace{s.brief.ReadyMillis, uint32(queued - min(s.queued, queued)), uint32(i)})
		}
		if !d.yieldAfter(i) {
			return nil
		}
	}
	prepare := func() {
		slices.SortFunc(places, backlogPlace.compare)
		out = make([]Ready, 0, len(places))
	}
	if len(places) < stepSlots {
		prepare()
	} else if !d.unlocked(prepare) {
		return nil
	}
	for k, p := range places {
		if s := d.view(p.slot, &scratch); s.waits() && match(s) {
			d.update(p.slot, func() {
				d.mu.slots[p.slot].gen++ // makes the task's existing scheduler entry stale
				out = append(out, d.ready(p.slot))
			})
			out[len(out)-1].Requeued = true
		}
		if !d.yieldAfter(k) {
			return nil
		}
	}
	return out
}

// Stale reports whether a handle no longer refers to a waiting task.
func (d *Table) Stale(h sched.Handle) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, ok := d.slotOf(h)
	return !ok || !d.mu.slots[i].waits()
}
