package lease

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// Holder returns the agent that holds a task, if any. The result knows reports whether the table has
// recovered all leases.
func (d *Table) Holder(id ledger.TaskID) (agent string, knows bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i, found := d.find(id); found {
		agent = d.slot(i).lease.Agent
	}
	return agent, d.mu.term != 0 && d.mu.opened
}

// EachLease calls fn, with the lock held, for each lease that the scheduler has granted to an agent. It returns false
// until all leases are known.
func (d *Table) EachLease(agent string, fn func(task *task.Brief, epoch uint64)) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if h := d.mu.holders.of[agent]; h != nil {
		for at := h.first; at != 0; at = d.slot(at - 1).next {
			if s := d.slot(at - 1); s.lease.Agent == agent {
				fn(&s.brief, s.lease.Epoch)
			}
		}
	}
	return d.mu.term != 0 && d.mu.opened
}

// LeasesOf returns the leases that the scheduler granted to an agent. ok is false until
// all leases are known.
func (d *Table) LeasesOf(agent string) (list []WireGrant, ok bool) {
	ok = d.EachLease(agent, func(task *task.Brief, epoch uint64) { list = append(list, WireGrant{ID: task.ID, Epoch: epoch}) })
	return list, ok
}

// Held returns the tasks with a current or pending lease, excluding self-declared actions. ok is false during
// recovery, or if the number of such tasks exceeds the given maximum.
func (d *Table) Held(most int) (ids []ledger.TaskID, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.term == 0 || !d.mu.opened {
		return nil, false
	}
	for _, h := range d.mu.holders.of {
		if len(ids)+h.count > most {
			return nil, false
		}
		for at := h.first; at != 0; at = d.slot(at - 1).next {
			ids = append(ids, d.slot(at-1).brief.ID)
		}
	}
	return ids, true
}

// Holds reports whether a claim names a task's current lease.
func (d *Table) Holds(id ledger.TaskID, agent string, epoch uint64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, v := d.claim(id, agent, epoch)
	return v == ClaimValid
}

// MayHold reports whether a claim names a task's lease, or one that a renewal would restore. The result leads is
// false if this node is not the leader.
func (d *Table) MayHold(id ledger.TaskID, agent string, epoch uint64) (ok, leads bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, found := d.find(id)
	_, v := d.claim(id, agent, epoch)
	return v == ClaimValid || v == claimUnknown && found, v != ClaimNotLeader
}
