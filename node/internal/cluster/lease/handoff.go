package lease

import "github.com/quorate/quorate/ledger"

// AdmitOffer validates a handoff offer before it is proposed. The offer moves the lease into the log. Until
// the offer commits, nothing else may end or move the lease, or two agents could hold the task. During
// recovery, leases from earlier terms are rejected, because another agent may hold a newer one.
func (d *Table) AdmitOffer(id ledger.TaskID, agent string, epoch uint64, nowMillis int64) (assigned, started int64, v ClaimVerdict) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.term == 0 || !d.mu.opened && epoch>>EpochTermShift < d.mu.term {
		return 0, 0, ClaimNotLeader
	}
	i, v := d.claim(id, agent, epoch)
	if v == claimUnknown {
		d.restore(Report{ID: id, Agent: agent, Epoch: epoch}, nowMillis)
		if i, v = d.claim(id, agent, epoch); v == ClaimValid {
			d.slot(i).gen++ // makes any existing scheduler entry for the task stale
		}
	}
	if v != ClaimValid {
		return 0, 0, v
	}
	s := d.slot(i)
	if s.lease.confirmed = true; s.lease.Started == 0 {
		s.lease.Started = nowMillis // an offer implies that the task has started
	}
	if !s.brief.Logged {
		s.ending, s.nextTry = true, nowMillis+ProposeAgainMs
	}
	return s.lease.Assigned + d.Offset(), s.lease.Started + d.Offset(), v
}
