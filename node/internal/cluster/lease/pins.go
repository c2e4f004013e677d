package lease

import (
	"iter"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// A lease that is not in the log would be lost if its leader stopped responding. Such a lease is therefore
// pinned, that is, written to the log (see [task.Pin]), once it has lasted pinAfterMillis. Short tasks thus
// cost nothing. If the holder makes a reservation or extends the lease, the lease is pinned before the
// request is acknowledged.
//
// Only a lease that is confirmed to have reached its agent's node is pinned. Otherwise a grant lost in a
// failover would block its task until the lease expired.

const pinAfterMillis = 300

// RestorePins reinstates the replicated leases after [Table.Lead]. Renewals are not in the log, so each lease
// restarts with its full duration.
func (d *Table) RestorePins(pins iter.Seq[task.Pin]) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now, offset := d.Now(), d.Offset()
	for p := range pins {
		if p.IsWait() {
			d.restoreWait(p, now)
			continue
		}
		d.restore(Report{ID: p.ID, Agent: p.Agent, Epoch: p.Epoch, Hold: p.HoldMillis}, now)
		i, v := d.claim(p.ID, p.Agent, p.Epoch)
		if v != ClaimValid {
			continue
		}
		l := &d.slot(i).lease
		l.Assigned, l.Expires, l.hold = p.AssignedMillis-offset, max(l.Expires, now+p.HoldMillis), p.HoldMillis
		if p.StartedMillis != 0 {
			l.Started, l.began = p.StartedMillis-offset, p.StartedMillis-offset
		}
		l.pinAt, l.pinSent = 0, true
		l.doubted = false
		d.rearm(i)
	}
}

// pin returns the command that replicates a slot's lease, and schedules a retry in case the command fails.
// Call with the lock held.
func (d *Table) pin(s *slot, nowMillis int64) *task.Pin {
	if s.wait != nil {
		s.wait.dropPin() // the ledger keeps one pin per task
	}
	l := &s.lease
	l.pinAt, l.pinSent = nowMillis+ProposeAgainMs, true
	c := &task.Pin{ID: s.brief.ID, Agent: l.Agent, Epoch: l.Epoch, HoldMillis: l.hold, AssignedMillis: l.Assigned + d.Offset()}
	if l.began != 0 {
		c.StartedMillis = l.began + d.Offset()
	}
	return c
}

// PinForRenewal returns the pin that must commit before a renewal is acknowledged, or nil.
func (d *Table) PinForRenewal(id ledger.TaskID, agent string, nowMillis int64) *task.Pin {
	return d.pinIf(id, agent, nowMillis, func(s *slot) bool { return s.lease.hold > 0 || s.lease.Assigned+pinAfterMillis <= nowMillis })
}

// PinForReservation returns the pin that must commit before the task's holder is granted
// a reservation, or nil.
func (d *Table) PinForReservation(id ledger.TaskID, agent string, nowMillis int64) *task.Pin {
	d.Wrote(id, agent)
	return d.pinIf(id, agent, nowMillis, func(*slot) bool { return true })
}

// Inherited reports whether a task predates this term.
func (d *Table) Inherited(id ledger.TaskID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, ok := d.find(id)
	return ok && d.slot(i).old
}

// maxInFlightSuspects is the number of inherited tasks without attempts that the previous leader is assumed to have
// leased. They were at the heads of their queues, so they are granted first again.
const maxInFlightSuspects = 1024

// PinIfInherited returns the pin of a lease whose task predates this term, or nil. With onlySuspects, it leaves out
// the rest of a long backlog, which would otherwise cost a commit per lease.
func (d *Table) PinIfInherited(id ledger.TaskID, agent string, onlySuspects bool, nowMillis int64) *task.Pin {
	return d.pinIf(id, agent, nowMillis, func(s *slot) bool {
		if !s.old || !onlySuspects || s.brief.Attempts > 0 {
			return s.old
		}
		d.mu.suspects++
		return d.mu.suspects <= maxInFlightSuspects
	})
}

func (d *Table) pinIf(id ledger.TaskID, agent string, nowMillis int64, needed func(*slot) bool) *task.Pin {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, ok := d.find(id)
	if !ok {
		return nil
	}
	s := d.slot(i)
	if s.lease.Agent != agent || s.lease.pinAt == 0 || !needed(s) || !d.CanPin.Load() {
		return nil
	}
	defer d.rearm(i)
	s.lease.doubted = false
	s.lease.confirmed = true // the request came from the agent
	return d.pin(s, nowMillis)
}

// Pinned records that a pin has committed.
func (d *Table) Pinned(c *task.Pin) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i, ok := d.find(c.ID); ok {
		if w := d.slot(i).wait; w != nil && w.pin == c {
			w.pinned = true
		}
	}
	if i, v := d.claim(c.ID, c.Agent, c.Epoch); v == ClaimValid {
		if l := &d.slot(i).lease; l.hold <= c.HoldMillis && (l.began == 0 || c.StartedMillis != 0) {
			l.pinAt = 0
			d.rearm(i)
		}
	}
}
