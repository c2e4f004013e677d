package lease

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/task"
)

// The cluster can lose a lease on its way to the agent, and that must not use an attempt of an ordinary task. The
// delivery of a lease is in doubt in two cases:
//
//   - The agent's node has restarted or become unreachable before it confirmed the lease.
//   - A new leader has found it in the log without a pin, and no node has reported it.
//
// Such a lease lasts its whole period, because the agent may have it. It is not pinned, because the next leader takes a
// pin as proof of delivery. Any request of the holder ends the doubt. Otherwise the lease is returned when it expires.
// Like any expired lease, it is then stale, because its agent may have taken other work. Only a late result still counts.
//
// Two rules keep a task that causes these losses from running forever. A leader returns at most maxLostLeases of a
// task, and a logged task that was leased in an earlier term is pinned before its delivery ([Table.PinIfLeasedBefore]).

// maxLostLeases is the number of a task's lost leases that use no attempt, in one term.
const maxLostLeases = 3

// lostLeases counts the leases of a task that were returned as lost.
type lostLeases struct {
	count int
	epoch uint64 // of the latest, so that a repeated proposal counts once
}

// ordinary reports whether the task may run again without evidence that its last attempt did nothing.
func (s *slot) ordinary() bool {
	return s.brief.Guarantee != ledger.ExactlyOnce && !s.brief.Self && !s.lease.Delegated()
}

// setDelivered ends the doubt about a lease, and lets it be pinned. The caller must rearm the timer.
func (l *lease) setDelivered() {
	if l.doubted && l.pinAt == 0 && l.confirmed {
		l.pinAt = l.Assigned + pinAfterMillis
	}
	l.doubted = false
}

// keepInDoubt leaves a lease in doubt until its holder sends a request. The caller must rearm the timer.
func (l *lease) keepInDoubt() {
	l.doubted = true
	l.confirmed = true // no node can tell more
	l.pinAt = 0
}

// NodeUnreachable records that the node of an unconfirmed lease has not responded. It may still confirm or deny it.
func (d *Table) NodeUnreachable(id ledger.TaskID, epoch uint64) {
	d.updateUnconfirmed(id, epoch, func(s *slot) { s.lease.doubted = s.ordinary() && !s.lease.wrote })
}

// NodeRestarted records that the process to which a lease was granted has ended without confirming it.
func (d *Table) NodeRestarted(id ledger.TaskID, epoch uint64) {
	d.updateUnconfirmed(id, epoch, func(s *slot) {
		s.lease.confirmed = true
		if s.ordinary() && !s.lease.wrote {
			s.lease.keepInDoubt()
		}
	})
}

func (d *Table) updateUnconfirmed(id ledger.TaskID, epoch uint64, update func(*slot)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i, ok := d.find(id); ok && d.slot(i).lease.Epoch == epoch && !d.slot(i).lease.confirmed {
		update(d.slot(i))
		d.rearm(i)
	}
}

// countLoss records the loss of a slot's lease, and reports whether it uses no attempt. Call with the lock held.
func (d *Table) countLoss(s *slot) bool {
	if !s.ordinary() || s.ending || !d.CanPin.Load() {
		return false
	}
	lost := d.mu.lost[s.brief.ID]
	if lost.epoch == s.lease.Epoch {
		return true
	}
	if lost.count == maxLostLeases {
		return false
	}
	d.mu.lost[s.brief.ID] = lostLeases{count: lost.count + 1, epoch: s.lease.Epoch}
	return true
}

// mustReturn reports whether a lease in doubt has expired, or its attempt has exceeded its time limit. Before format 8, a
// logged lease expires as usual instead, because the ledger would refuse its late result after a return.
func (d *Table) mustReturn(s *slot, offset, nowMillis int64) bool {
	if s.lease.Expires+leaseSlackMs <= nowMillis {
		return !s.brief.Logged || d.CanMarkExpiry.Load()
	}
	deadline := s.attemptDeadline(offset)
	return deadline > 0 && deadline <= nowMillis
}

// expireInDoubt takes back an overdue lease, by appending to either the commands to propose or the tasks to queue.
func (d *Table) expireInDoubt(i uint32, nowMillis int64, cmds []ledger.Command, ready []Ready) ([]ledger.Command, []Ready) {
	s := d.slot(i)
	if !s.brief.Logged && !s.lease.pinSent { // without a log entry, a late result still counts
		return cmds, d.expireUnproven(i, nowMillis, ready)
	}
	s.nextTry = nowMillis + ProposeAgainMs
	c := s.returnCommand()
	if end, ok := c.(*task.EndAttempt); ok && s.lease.Expires+leaseSlackMs <= nowMillis {
		end.Cause = cause.LeaseExpired // the ledger then accepts a late result
	}
	return append(cmds, c), ready
}

// ExpiredInDoubt reports whether a lease was returned as lost, without a log entry. The ledger cannot recognize its late result.
func (d *Table) ExpiredInDoubt(id ledger.TaskID, agent string, epoch uint64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, ok := d.find(id)
	if !ok || d.mu.lost[id].epoch != epoch {
		return false
	}
	s := d.slot(i)
	return s.last == agent && s.brief.Epoch < epoch
}

// returnCommand returns the command that ends a lost lease without using an attempt, and stops its renewals.
func (s *slot) returnCommand() ledger.Command {
	l := &s.lease
	l.expiring = true
	if !s.brief.Logged {
		return &task.Unpin{ID: s.brief.ID, Agent: l.Agent, Epoch: l.Epoch}
	}
	// Unlike task.Release, this command allows that the attempt has begun, which matters to a rollback.
	lost := task.Fail{ID: s.brief.ID, Agent: l.Agent, Epoch: l.Epoch, Error: "the lease was lost on its way to the agent", Retryable: true}
	return &task.EndAttempt{Fail: lost, Observed: task.ObservedRelease}
}

// ReturnUnreceived returns the commands that take back leases which their agent says it has not received. It leaves
// out effects, and leases that the table knows to have started.
func (d *Table) ReturnUnreceived(agent string, list []WireGrant) (cmds []ledger.Command) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, g := range list {
		i, verdict := d.claim(g.ID, agent, g.Epoch)
		if verdict != ClaimValid {
			continue
		}
		s := d.slot(i)
		started := s.lease.began != 0 || s.lease.Progress != nil || s.lease.wrote
		if !started && d.countLoss(s) {
			cmds = append(cmds, s.returnCommand())
		}
	}
	return cmds
}

// PinIfLeasedBefore returns the pin that must commit before a logged lease is delivered, or nil. A task that was leased
// in an earlier term may have ended that term's leader.
func (d *Table) PinIfLeasedBefore(id ledger.TaskID, agent string, nowMillis int64) *task.Pin {
	return d.pinIf(id, agent, nowMillis, func(s *slot) bool { return s.brief.Logged && s.inherited != 0 })
}
