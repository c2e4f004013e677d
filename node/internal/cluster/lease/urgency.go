package lease

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/sched"
)

// A ready task gains one priority band each time the time left to its deadline halves: at a half, a
// quarter and an eighth of the original window. Every task is thus critical during the last eighth.

// raiseAt returns when a task that has had the given number of priority boosts gets its next one, or 0 if it
// gets no more.
func raiseAt(b *task.Brief, raised uint8) int64 {
	if b.DeadlineMillis == 0 || raised >= uint8(task.PriorityCritical-b.Priority) {
		return 0
	}
	window := max(b.DeadlineMillis-max(b.CreatedMillis, b.NotBeforeMillis), 0)
	return b.DeadlineMillis - window>>(raised+1)
}

// raises returns the number of bands that a task has gained by nowMillis.
func raises(b *task.Brief, nowMillis int64) (n uint8) {
	for at := raiseAt(b, 0); at > 0 && at <= nowMillis; at = raiseAt(b, n) {
		n++
	}
	return n
}

// band returns the slot's effective priority band.
func (s *slot) band() sched.Band {
	if s.turn() == turnLast && s.brief.Priority != task.PriorityCritical {
		return sched.Band(task.PriorityLow)
	}
	return sched.Band(uint8(s.brief.Priority) + s.raised)
}

// started reports whether the task is a workflow that has saved a step, or the child of another task. The turn
// of a released task overrides that. A task in an outage queues like a new one, or its retries would keep all
// other work from the workers.
func (s *slot) started() bool {
	if t := s.turn(); t != turnOrdinary {
		return t == turnFirst
	}
	hasSavedStep := s.brief.HasSteps && !s.brief.NewRun
	return !s.brief.InOutage && (hasSavedStep || !s.brief.Parent.IsZero())
}

// position orders the queued tasks of a table. Queues are FIFO, so a task that was queued again counts as young.
func (s *slot) position() sched.Position {
	return sched.Position{Band: s.band(), Started: s.started(), ReadyMillis: int64(s.queued)}
}

// waits reports whether the task is queued or deferred.
func (s *slot) waits() bool {
	return s.brief.State == ledger.StateReady && s.lease.Agent == "" && !s.leasing && !s.brief.Self
}

// raise increases the priority of the task in slot i if a boost is due. It makes the task's scheduler entry
// stale and returns a new entry to queue. Call with the lock held.
func (d *Table) raise(i uint32, nowMillis int64) (Ready, bool) {
	s := d.slot(i)
	n := raises(&s.brief, nowMillis)
	if n <= s.raised || !s.waits() {
		return Ready{}, false
	}
	s.raised = n
	if s.deferred {
		return Ready{}, false // the task is requeued when its deferral ends
	}
	s.gen++
	return d.ready(i), true
}

// maxRearmedPerTick limits the slots that are visited under one lock. Apply needs that lock, so a pass over a large
// backlog would stop the shard's heartbeats.
const maxRearmedPerTick = 8192

// RearmAll reschedules the timers that depend on ledger time. Call it when the clock offset changes. In a large
// table, the next calls of Due finish the work.
func (d *Table) RearmAll() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.unarmed = d.mu.slotCount
	d.rearmSome()
}

// rearmSome continues RearmAll. Call with the lock held.
func (d *Table) rearmSome() {
	var scratch slot
	d.mu.unarmed = min(d.mu.unarmed, d.mu.slotCount)
	for range min(d.mu.unarmed, maxRearmedPerTick) {
		d.mu.unarmed--
		i := uint32(d.mu.unarmed)
		s := d.view(i, &scratch)
		timed := s.brief.NotBeforeMillis != 0 || s.brief.DeadlineMillis != 0 || s.lease.Agent != ""
		if timed && !s.brief.ID.IsZero() {
			d.update(i, func() { d.rearm(i) })
		}
	}
}
