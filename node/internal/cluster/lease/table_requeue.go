package lease

import (
	"cmp"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/sorting"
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
	d.mu.Lock()
	var out []Ready
	if d.mu.opened || d.mu.fresh {
		out = d.backlog(func(s *slot) bool { return !s.deferred && (d.mu.opened || !s.old) })
	}
	d.mu.Unlock()
	d.push(out)
}

// backlog returns new scheduler entries for the waiting tasks that match, oldest first. Call with the lock held.
func (d *Table) backlog(match func(*slot) bool) []Ready {
	type place struct {
		readyMillis int64
		queuedAgo   uint32 // orders the tasks of one millisecond
		slot        uint32
	}
	var places []place
	var scratch slot
	for i := range uint32(len(d.mu.slots)) {
		if s := d.view(i, &scratch); s.waits() && match(s) {
			places = append(places, place{s.brief.ReadyMillis, uint32(d.mu.queued - s.queued), i})
		}
	}
	sorting.Func(places, func(a, b place) int {
		return cmp.Or(cmp.Compare(a.readyMillis, b.readyMillis), cmp.Compare(b.queuedAgo, a.queuedAgo), cmp.Compare(a.slot, b.slot))
	})
	out := make([]Ready, len(places))
	for k, p := range places {
		d.update(p.slot, func() {
			d.mu.slots[p.slot].gen++ // makes the task's existing scheduler entry stale
			out[k] = d.ready(p.slot)
		})
		out[k].Requeued = true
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
