package lease

import (
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/sched"
)

// Grant is a lease as delivered to the holder's node.
type Grant struct {
	ID          ledger.TaskID
	Epoch       uint64
	LeaseMillis int64
	Attempt     uint32
	Theft       *StealInfo
	// Action and Target are set once the task has been read. Target ends with the fleet's scope, if it has one.
	Action, Target string
	Logged         bool // the lease is in the log or, if Epoch is 0, must still be committed to it
	HasSteps       bool // the task must be read from the leader, because a replica may lack its latest steps
	Repeated       bool // the task keeps being released; set only on the leader
	Handed         bool // a handoff has ended the sender's lease, so it is too late to refuse the task for an isolation
	Redelivered    bool // an earlier request may have delivered the lease, so it must not be returned
	Isolation      task.Isolation
	Priority       task.Priority // set by the holder's node
	Parent         ledger.TaskID // set by the holder's node; zero: none
	TransitMillis  int64         // how long the grant took to reach the holder's node, if known
	DelayMillis    int64         // once the lease is returned, how long its task stays out of the queue
}

// LeaseTo leases the tasks that the handles refer to, to an agent connected to the given node. It skips stale
// handles and leased tasks: the scheduler's queue is only a hint, and the table is authoritative.
func (d *Table) LeaseTo(handles []sched.Handle, agent string, node uint64, nowMillis int64, out []Grant) []Grant {
	out, requeue := d.leaseTo(handles, agent, node, nowMillis, out)
	if len(requeue) > 0 {
		d.push(requeue)
	}
	return out
}

// Reclassify declares that Class may return other results than before. From now on, no task is leased from
// the queue of its former class. Call [Table.Again] to requeue the waiting tasks.
func (d *Table) Reclassify() { d.classes.Add(1) }

func (d *Table) leaseTo(handles []sched.Handle, agent string, node uint64, nowMillis int64, out []Grant) (_ []Grant, requeue []Ready) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.term == 0 || !d.mu.opened && !d.mu.fresh {
		return out, nil
	}
	var overtakers []groupKey
	var why *Choice
	fleet := "" // of the task that why explains
	out = slices.Grow(out, len(handles))
	for _, h := range handles {
		i, ok := d.slotOf(h)
		if !ok {
			continue
		}
		s := d.slot(i)
		if s.brief.State != ledger.StateReady || s.lease.Agent != "" || s.ending || s.leasing || s.brief.Self || s.old && !d.mu.opened {
			continue
		}
		if d.pastDeadline(s, nowMillis) { // its timer ends it, or requeues it if the clock was wrong
			s.deferred, s.nextTry = true, max(s.nextTry, nowMillis)
			s.gen++
			d.rearm(i)
			continue
		}
		if s.classes != d.classes.Load() {
			requeue = append(requeue, d.ready(i))
			continue
		}
		if why == nil || why.Of.Capability != s.brief.Capability || fleet != s.brief.Fleet {
			why, fleet = d.Why(d.Scoped(&s.brief), agent), s.brief.Fleet
		}
		if len(d.mu.waits.lined) > 0 && !s.keepsWaiting() {
			overtakers = append(overtakers, s.groupKey())
		}
		if s.wait != nil {
			s.wait.endOffer()
			requeue = d.advanceLine(s.wait.group, requeue)
		}
		if s.why = why; s.brief.Logged {
			s.leasing = true
			d.linkHolder(i, agent)
			out = append(out, Grant{ID: s.brief.ID, LeaseMillis: s.brief.LeaseMillis, Attempt: s.brief.Attempts + 1, Logged: true, Isolation: s.brief.Isolation})
			continue
		}
		s.epoch, s.last = max(s.epoch+1, d.mu.term<<EpochTermShift|1), agent
		s.lease = lease{Agent: agent, node: node, Epoch: s.epoch, Assigned: nowMillis,
			Expires: nowMillis + s.brief.LeaseMillis, confirmBy: nowMillis + confirmMillis, pinAt: nowMillis + pinAfterMillis}
		if s.covered() {
			s.lease.pinAt = 0
		}
		d.linkHolder(i, agent)
		d.mu.leased++
		d.rearm(i)
		out = append(out, Grant{ID: s.brief.ID, Epoch: s.epoch, LeaseMillis: s.brief.LeaseMillis, Attempt: s.brief.Attempts + 1, HasSteps: s.brief.HasSteps, Repeated: s.stalled(),
			Isolation: s.brief.Isolation})
	}
	return out, d.alternate(overtakers, agent, requeue)
}

// pastDeadline reports whether a task may no longer start. A grant must check that, because the deadline's timer fires
// only at the next tick, and not at all while the table recovers or the cluster is paused.
func (d *Table) pastDeadline(s *slot, nowMillis int64) bool {
	return s.brief.DeadlineMillis > 0 && s.brief.DeadlineMillis <= nowMillis+d.Offset()
}

// ClaimVerdict is the result of validating a claim to a lease.
type ClaimVerdict uint8

const (
	ClaimValid     ClaimVerdict = iota
	ClaimStale                  // the epoch has ended or been superseded
	claimUnknown                // the table has no such lease; the ledger decides
	ClaimNotLeader              // this node is not the leader
	ClaimExpiring               // too late for a renewal; the lease ends unless this leader is deposed
)

// claim validates a claim to a lease. Call with the lock held.
func (d *Table) claim(id ledger.TaskID, agent string, epoch uint64) (uint32, ClaimVerdict) {
	if d.mu.term == 0 {
		return 0, ClaimNotLeader
	}
	i, ok := d.find(id)
	if !ok {
		return 0, claimUnknown
	}
	s := d.slot(i)
	switch {
	case s.lease.Agent == agent && s.lease.Epoch == epoch:
		return i, ClaimValid
	case s.brief.State == ledger.StateUnknown && s.brief.Holder == agent && s.brief.Epoch == epoch:
		return i, claimUnknown // the holder was lost and has come back; the ledger decides
	case s.lease.Agent != "" || epoch <= s.brief.Epoch || epoch < s.epoch, s.releasedAt(epoch):
		return i, ClaimStale
	case epoch == s.epoch && agent == s.last: // the lease was given back, or was never confirmed
	case !s.old || epoch>>EpochTermShift == 0 || epoch>>EpochTermShift >= d.mu.term:
		return i, ClaimStale // this task never had that epoch
	}
	return i, claimUnknown
}

// Predates reports whether an epoch belongs to a later term than the table's. The node must then confirm that it still
// leads before it rejects a claim.
func (d *Table) Predates(epoch uint64) bool { return epoch>>EpochTermShift > d.LeaderTerm() }

// held is the result of a renewal.
type held struct {
	Expires     int64
	LeaseMillis int64
	Started     bool
	ExactlyOnce bool
}

// Renew extends a lease. If the request q asks for it, Renew also marks the task as started and stores its
// progress. A lease that was lost in a failover is restored unless the task has been leased again.
func (d *Table) Renew(q *RenewRequest, nowMillis int64) (held, ClaimVerdict) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, v := d.claim(q.ID, q.Agent, q.Epoch)
	if v == claimUnknown {
		d.restore(Report{ID: q.ID, Agent: q.Agent, Node: q.Node, Epoch: q.Epoch}, nowMillis)
		if i, v = d.claim(q.ID, q.Agent, q.Epoch); v == ClaimValid {
			d.slot(i).gen++ // makes any existing scheduler entry for the task stale
		}
	}
	if v != ClaimValid {
		return held{}, v
	}
	s := d.slot(i)
	if s.lease.expiring {
		return held{}, ClaimExpiring
	}
	s.lease.setDelivered()
	if s.lease.unproven {
		s.lease.unproven = false
		s.lease.pinAt = nowMillis
	}
	lasts := max(s.brief.LeaseMillis, q.Hold, s.lease.Expires-nowMillis) // never shortens a lease
	s.lease.Expires, s.lease.confirmed, s.lease.node = nowMillis+lasts, true, q.Node
	if (q.Start || q.Progress != nil) && s.lease.Started == 0 {
		s.lease.Started = nowMillis
	}
	if q.Start && s.lease.began == 0 {
		if s.lease.began = nowMillis; s.brief.AttemptMillis > 0 {
			s.lease.pinAt = nowMillis + pinAfterMillis // the next leader needs the start time to enforce the time limit
		}
	}
	s.extend(q.Hold, nowMillis)
	if q.Progress != nil {
		s.lease.Progress = q.Progress
	}
	d.rearm(i)
	return held{Expires: s.lease.Expires + d.Offset(), LeaseMillis: lasts, Started: s.lease.Started != 0, ExactlyOnce: s.brief.Guarantee == ledger.ExactlyOnce}, v
}

// Confirm records that a lease reached the agent's node.
func (d *Table) Confirm(id ledger.TaskID, epoch uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i, ok := d.find(id); ok && d.slot(i).lease.Epoch == epoch && !d.slot(i).lease.confirmed {
		l := &d.slot(i).lease
		l.doubted = false
		l.confirmed, l.pinAt = true, min(l.pinAt, l.Assigned+pinAfterMillis)
		d.rearm(i)
	}
}

// Confirmed reports whether a lease is known to have reached its agent's node.
func (d *Table) Confirmed(id ledger.TaskID, epoch uint64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, ok := d.find(id)
	return ok && d.slot(i).lease.Epoch == epoch && d.slot(i).lease.confirmed
}

// Unconfirm records that a committed lease is in transit to a node.
func (d *Table) Unconfirm(id ledger.TaskID, epoch, node uint64, nowMillis int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i, ok := d.find(id); ok && d.slot(i).lease.Epoch == epoch {
		l := &d.slot(i).lease
		l.node, l.confirmed, l.confirmBy = node, false, nowMillis+confirmMillis
		d.rearm(i)
	}
}

// GiveBack takes back an unstarted lease without counting an attempt. If the lease is in the log, the caller
// must propose the returned command. The result done is false if this node is not the leader or has not yet
// recovered the lease.
func (d *Table) GiveBack(id ledger.TaskID, epoch uint64) (c ledger.Command, done bool) {
	d.mu.Lock()
	if d.mu.term == 0 || !d.mu.opened && epoch>>EpochTermShift < d.mu.term {
		d.mu.Unlock()
		return nil, false
	}
	i, ok := d.find(id)
	if !ok || d.slot(i).lease.Agent == "" || d.slot(i).lease.Epoch != epoch || d.slot(i).ending {
		d.mu.Unlock()
		return nil, true
	}
	if s := d.slot(i); s.brief.Logged {
		defer d.mu.Unlock()
		return &task.Release{ID: id, Agent: s.lease.Agent, Epoch: epoch}, true
	} else if s.lease.pinSent {
		defer d.mu.Unlock()
		return &task.Unpin{ID: id, Agent: s.lease.Agent, Epoch: epoch}, true
	}
	if s := d.slot(i); s.lease.requeueAt > 0 {
		defer d.mu.Unlock()
		s.deferred, s.nextTry = true, s.lease.requeueAt
		d.endLease(i)
		return nil, true
	}
	r := d.takeBack(i)
	d.mu.Unlock()
	d.push([]Ready{r})
	return nil, true
}

func (d *Table) takeBack(i uint32) Ready {
	d.endLease(i)
	return d.ready(i)
}

func (d *Table) endLease(i uint32) {
	s := d.slot(i)
	s.lease = lease{}
	d.unlinkHolder(i)
	s.gen++
	d.mu.leased--
	d.rearm(i)
}

// AdmitSettlement validates a completion or failure before it is proposed. For a valid claim, it returns
// the attempt's timestamps and marks the lease as ending, so that an expiry cannot overtake the
// result.
func (d *Table) AdmitSettlement(id ledger.TaskID, agent string, epoch uint64, nowMillis int64) (assigned, started int64, from string, v ClaimVerdict) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, v := d.claim(id, agent, epoch)
	if v != ClaimValid {
		return 0, 0, "", v
	}
	s := d.slot(i)
	s.ending, s.nextTry = true, nowMillis+ProposeAgainMs
	started = s.lease.Started
	if started == 0 {
		started = s.lease.Assigned // a completion or failure implies that the task was started
	}
	return s.lease.Assigned + d.Offset(), started + d.Offset(), s.lease.From(), v
}

// AdmitLate validates a completion whose lease has expired; see [task.Tasks.AcceptsLate]. If no newer lease was
// granted, it keeps the task out of the queue while the completion commits.
func (d *Table) AdmitLate(id ledger.TaskID, epoch uint64, nowMillis int64) ClaimVerdict {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.mu.opened { // a node may still report a newer lease
		return ClaimNotLeader
	}
	i, ok := d.find(id)
	if !ok {
		return claimUnknown
	}
	s := d.slot(i)
	// If the lease expired under an earlier leader, that leader may have granted another that the log does not show.
	uncertain := s.inherited == epoch && !s.brief.Logged
	if s.epoch > epoch || s.leasing || uncertain {
		return ClaimStale
	}
	s.deferred, s.nextTry = true, nowMillis+ProposeAgainMs
	s.gen++ // makes the task's scheduler entry stale
	d.rearm(i)
	return ClaimValid
}

// Overlay returns a task's in-memory lease, for display with its replicated state.
func (d *Table) Overlay(id ledger.TaskID) (l lease, epoch uint64, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, found := d.indexOf(&id) // a list asks about every task
	if !found {
		return lease{}, 0, false
	}
	s := d.view(i, new(slot))
	l = s.lease
	l.Expires += d.Offset()
	return l, s.epoch, l.Agent != ""
}

// Lost returns commands that expire all of an agent's leases.
func (d *Table) Lost(agent string) []ledger.Command {
	d.mu.Lock()
	defer d.mu.Unlock()
	var cmds []ledger.Command
	for _, h := range []*holderList{d.mu.holders.of[agent], d.mu.actors.of[agent]} {
		if h == nil {
			continue
		}
		for at := h.first; at != 0; at = d.slot(at - 1).next {
			if s := d.slot(at - 1); s.lease.Agent == agent && !s.ending && !s.lease.unproven {
				cmds = append(cmds, &task.Expire{ID: s.brief.ID, Agent: agent, Epoch: s.lease.Epoch, Reason: task.ReasonAgentLost})
			}
		}
	}
	slices.Reverse(cmds) // oldest lease first
	return cmds
}

// QueuedTask returns a handle's task and its last holder, or zero values if the task is not
// queued.
func (d *Table) QueuedTask(h sched.Handle) (b task.Brief, last string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, ok := d.slotOf(h)
	if !ok || !d.slot(i).waits() {
		return task.Brief{}, ""
	}
	return d.slot(i).brief, d.slot(i).last
}
