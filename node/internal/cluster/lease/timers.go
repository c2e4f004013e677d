package lease

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// attemptSlackMillis delays the end of an overdue attempt, so that a worker that
// enforces the limit itself reports first.
const attemptSlackMillis = 1_000

// attemptDeadline returns when the current attempt exceeds its time limit, or 0. The limit is measured from
// the holder's start report or, if there is none yet, from the grant.
func (s *slot) attemptDeadline(offset int64) int64 {
	if s.brief.AttemptMillis == 0 || s.lease.Agent == "" || s.lease.Delegated() {
		return 0
	}
	if s.lease.granted == 0 { // converted once, so that a later clock jump does not shorten the attempt
		s.lease.granted = s.brief.LeasedMillis - offset
	}
	return max(s.lease.granted, s.lease.began) + s.brief.AttemptMillis + attemptSlackMillis
}

// rearm schedules the earliest timer of slot i. Call with the lock held.
func (d *Table) rearm(i uint32) { d.arm(i, d.slot(i)) }

// arm is like rearm, given the contents of a slot that may be packed.
func (d *Table) arm(i uint32, s *slot) {
	due, offset := int64(0), d.Offset()
	local := func(t int64) {
		if t > 0 && (due == 0 || t < due) {
			due = t
		}
	}
	ledgerTime := func(t int64) {
		if t > 0 {
			local(max(t-offset, 1))
		}
	}
	if s.lease.Agent != "" {
		local(s.lease.Expires + leaseSlackMs)
		local(s.lease.pinAt)
		local(s.attemptDeadline(offset))
		if !s.lease.confirmed {
			local(s.lease.confirmBy)
		}
	} else if s.brief.State == ledger.StateSubmitted {
		ledgerTime(s.brief.NotBeforeMillis)
	}
	ledgerTime(s.deadline())
	if s.waits() {
		ledgerTime(raiseAt(&s.brief, s.raised))
	}
	if s.deferred {
		local(s.nextTry)
	}
	if s.wait != nil {
		local(s.wait.offerEnds)
	}
	if due == 0 {
		d.mu.wheel.disarm(i)
		return
	}
	d.mu.wheel.arm(i, max(due, s.nextTry))
}

// Due fires the timers that are due. It returns the commands to propose (expiries, pins, ended delays and
// passed deadlines) and the leases whose arrival must be checked. The ledger validates each command again.
func (d *Table) Due(nowMillis int64) (cmds []ledger.Command, asks []Unconfirmed) {
	var back []Ready
	d.mu.Lock()
	d.packLoose()
	if d.mu.term == 0 || !d.mu.opened {
		d.mu.Unlock()
		return nil, nil
	}
	offset := d.Offset()
	ledgerMillis := nowMillis + offset
	passed := func(t, now int64) bool { return t > 0 && t <= now }
	d.rearmSome()
	d.fireTimers(nowMillis, func(i uint32) {
		s := d.slot(i)
		b, l := &s.brief, &s.lease
		propose := func(c ledger.Command) { cmds, s.nextTry = append(cmds, c), nowMillis+ProposeAgainMs }
		switch {
		case s.nextTry > nowMillis:
		case passed(s.deadline(), ledgerMillis):
			propose(&task.Timeout{ID: b.ID})
		case s.deferred:
			s.deferred = false
			if b.State == ledger.StateReady && l.Agent == "" && !s.leasing {
				back = d.enqueue(i, back)
			}
		case s.wait != nil && passed(s.wait.offerEnds, nowMillis):
			back = d.offerExpired(i, back)
		case l.doubted && d.mustReturn(s, offset, nowMillis) && d.countLoss(s):
			cmds, back = d.expireInDoubt(i, nowMillis, cmds, back)
		case l.unproven && !s.ending && l.Expires+leaseSlackMs <= nowMillis:
			back = d.expireUnproven(i, nowMillis, back)
		case l.Agent != "" && l.Expires+leaseSlackMs <= nowMillis:
			l.expiring = true
			propose(&task.Expire{ID: b.ID, Agent: l.Agent, Epoch: l.Epoch, Reason: task.ReasonLeaseExpired})
		case passed(s.attemptDeadline(offset), nowMillis):
			propose(&task.Expire{ID: b.ID, Agent: l.Agent, Epoch: l.Epoch, Reason: task.ReasonAttemptTimeout})
		case l.Agent != "" && !l.confirmed && l.confirmBy <= nowMillis && !s.ending:
			asks = append(asks, Unconfirmed{ID: b.ID, Node: l.node, Epoch: l.Epoch, GrantedMillis: l.Assigned})
			l.confirmBy = nowMillis + confirmMillis
		case passed(l.pinAt, nowMillis) && !d.CanPin.Load():
			l.pinAt = nowMillis + confirmMillis
		case passed(l.pinAt, nowMillis) && !l.confirmed:
			asks = append(asks, Unconfirmed{ID: b.ID, Node: l.node, Epoch: l.Epoch, GrantedMillis: l.Assigned, Early: true})
			l.pinAt = nowMillis + min(max(nowMillis-l.Assigned, pinAfterMillis), confirmMillis)
		case passed(l.pinAt, nowMillis):
			cmds = append(cmds, d.pin(s, nowMillis))
		case b.State == ledger.StateSubmitted && passed(b.NotBeforeMillis, ledgerMillis):
			if !d.postpone(i, nowMillis) {
				propose(&task.Due{ID: b.ID})
			}
		default:
			if r, ok := d.raise(i, ledgerMillis); ok {
				back = append(back, r)
			}
		}
		d.rearm(i)
	})
	d.startTrials(nowMillis)
	back = d.spendCredits(nowMillis, back)
	cmds = d.mu.waits.duePins(cmds, nowMillis)
	cmds = d.mu.suspended.due(cmds, ledgerMillis)
	d.mu.Unlock()
	if len(back) > 0 {
		d.push(back)
	}
	return cmds, asks
}

// Pack frees memory as [Table.Due] does, but fires no timer.
func (d *Table) Pack() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.packLoose()
}

// maxPackedPerTick limits the timers of packed slots that fire at once. Each may bring a task into memory on every replica.
const maxPackedPerTick = 2048

// fireTimers calls fire with each slot that is due, unpacked. It spreads a backlog with one due time over later ticks.
func (d *Table) fireTimers(nowMillis int64, fire func(i uint32)) {
	packed := int64(0)
	d.mu.wheel.advance(nowMillis, func(i uint32) {
		if d.slot(i) != nil {
			fire(i)
			return
		}
		if packed >= maxPackedPerTick {
			d.mu.wheel.arm(i, nowMillis+packed/maxPackedPerTick*TimerInterval.Milliseconds())
		} else {
			d.update(i, func() { fire(i) })
		}
		packed++
	})
}
