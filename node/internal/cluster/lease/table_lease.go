package lease

import (
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/sched"
)

// This file grants, renews and ends the leases of a shard's leader. A lease gives one agent a task for a limited time.
// To save a commit per task, most leases are granted in memory. The log knows a lease in one of three ways:
//
//   - Not at all. That is the case for a short, ordinary task.
//   - Pinned: the lease was granted in memory and copied to the log later, so that the next leader finds it.
//   - Logged: the lease was committed before its agent got it, because the ledger must know the holder, as for an
//     exactly_once task. The ledger then assigns the epoch.
//
// Invariants:
//
//   - A task has at most one lease in the table, and each grant has a higher epoch than the one before. The high bits of
//     an epoch are the Raft term, so no two leaders issue the same one.
//   - A new leader leases no task from an earlier term until it has recovered that term's leases (mu.opened). It may lease
//     tasks that were created in its own term sooner (mu.fresh). The package comment describes the recovery.
//   - A result that is being committed (slot.ending) holds off the lease's expiry for ProposeAgainMs. After that, the order
//     of the log decides. Once an expiry is being committed (lease.expiring), the lease is not renewed.

// Grant is a lease as delivered to the holder's node.
type Grant struct {
	ID          ledger.TaskID
	Epoch       uint64
	LeaseMillis int64
	Attempt     uint32
	Theft       *StealInfo // set if the task was stolen from another queue
	// Action and Target are set once the holder's node has read the task from the ledger. If only the fleet's own agents
	// may take the task, Target has the suffix that separates its queue from those of other fleets.
	Action, Target string
	Logged         bool           // the lease is in the log or, if Epoch is 0, must still be committed to it
	HasSteps       bool           // the task must be read from the leader, because a replica may lack its latest steps
	Repeated       bool           // agents keep releasing the task, so its leases get no sampled record; set only on the leader
	Handed         bool           // another agent has handed the task over, so a pause or another task's isolation does not refuse it
	Redelivered    bool           // an earlier request may have delivered the lease, so it must not be given back as unstarted
	Isolation      task.Isolation // whether the task must run apart from others, because it may have crashed its agent
	Priority       task.Priority  // set by the holder's node
	Parent         ledger.TaskID  // set by the holder's node; zero: none
	TransitMillis  int64          // how long the grant took to reach the holder's node, if known
	DelayMillis    int64          // if the lease is given back, how long its task stays out of the queue
}

// LeaseTo leases the tasks that the handles refer to, to an agent connected to the given node. It skips stale
// handles and leased tasks: the scheduler's queue is only a hint, and the table is authoritative. For a task with logged
// leases, it returns a grant with epoch 0, which the caller must commit.
func (d *Table) LeaseTo(handles []sched.Handle, agent string, node uint64, nowMillis int64, out []Grant) []Grant {
	out, requeue := d.leaseTo(handles, agent, node, nowMillis, out)
	if len(requeue) > 0 {
		d.push(requeue)
	}
	return out
}

// Reclassify declares that Class, which chooses a task's queue, may return other results than before. From now on, no
// task is leased from the queue of its former class. Call [Table.Again] to requeue the waiting tasks.
func (d *Table) Reclassify() { d.classes.Add(1) }

func (d *Table) leaseTo(handles []sched.Handle, agent string, node uint64, nowMillis int64, out []Grant) (_ []Grant, requeue []Ready) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.term == 0 || !d.mu.opened && !d.mu.fresh {
		return out, nil
	}
	// Tasks that poll, by giving up their lease with a delay again and again, wait in a line outside the queue (waits.go).
	// For each other task that is leased ahead of such a line, alternate lets one of them in, so that neither kind starves.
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
			s.lease.pinAt = 0 // a polling task is pinned once for all its leases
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
	ClaimNotLeader              // this node is not the leader, or has yet to recover the leases; try again
	ClaimExpiring               // too late for a renewal; the lease ends unless this leader is deposed
)

// claim validates an agent's claim that it holds a task under an epoch. It returns claimUnknown if the table has no such
// lease but the claim may be true. For example, the leader of term 6 granted a lease in memory and failed, and the leader
// of term 7 has not leased the task since. Call with the lock held.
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
	case s.lease.Agent != "" || epoch <= s.brief.Epoch || epoch < s.epoch, s.releasedAt(epoch), d.mu.lost[id].epoch == epoch:
		return i, ClaimStale
	case epoch == s.epoch && agent == s.last:
		// The table took this lease back as unstarted or undelivered, but its holder is at work after all. Nobody has had
		// the task since, so keeping that work is better than starting it again.
	case !s.old || epoch>>EpochTermShift == 0 || epoch>>EpochTermShift >= d.mu.term:
		return i, ClaimStale // this task never had that epoch
	}
	return i, claimUnknown
}

// Predates reports whether the table is older than an epoch, that is, whether a leader of a later term has issued it. The
// node may then have been deposed, so it must confirm that it still leads before it rejects a claim.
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
	if s.lease.unproven { // only a node had reported this lease, and now its holder shows that it is alive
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

// Unconfirm records that a logged lease has been committed and is now on its way to the agent's node. If that node does
// not confirm it in time, the leader asks, so that a grant that was lost in transit does not block the task.
func (d *Table) Unconfirm(id ledger.TaskID, epoch, node uint64, nowMillis int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i, ok := d.find(id); ok && d.slot(i).lease.Epoch == epoch {
		l := &d.slot(i).lease
		l.node, l.confirmed, l.confirmBy = node, false, nowMillis+confirmMillis
		d.rearm(i)
	}
}

// GiveBack takes back a lease without counting an attempt. The caller must know that its task has not started. If the
// lease is logged or pinned, the caller must propose the returned command. The result done is false if this node is not
// the leader or has not yet recovered the lease.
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
	i, found := d.indexOf(&id) // find would expand a waiting task's compact slot, and a list asks about every task
	if !found {
		return lease{}, 0, false
	}
	s := d.view(i, new(slot))
	l = s.lease
	l.Expires += d.Offset()
	return l, s.epoch, l.Agent != ""
}

// Lost returns the commands that expire a lost agent's leases, both of tasks that it was given and of those that
// it has declared in order to perform them itself (actors). It skips those whose result is being committed, and unproven
// ones: the holder may have released them under the previous leader, so they must not use an attempt.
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
