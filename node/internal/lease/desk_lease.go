package lease

import (
	"math"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/sched"
)

// Grant is one lease as its holder's node learns of it.
type Grant struct {
	ID          ledger.TaskID
	Epoch       uint64
	LeaseMillis int64
	Attempt     uint32
	Theft       *Theft
	// Known when the task was read.
	Action, Target string
	Logged         bool // its lease is in the log, or has to go there first (epoch 0)
}

// LeaseTo gives agent, connected to node, the tasks behind handles. Handles
// that have become stale or are taken are passed over: the scheduler holds
// hints, the desk decides.
func (d *Desk) LeaseTo(handles []sched.Handle, agent string, node uint64, nowMillis int64, out []Grant) []Grant {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.term == 0 || !d.mu.opened && !d.mu.fresh {
		return out
	}
	var why *Choice
	out = slices.Grow(out, len(handles))
	for _, h := range handles {
		i, ok := d.slotOf(h)
		if !ok {
			continue
		}
		s := d.mu.slots[i]
		if s.brief.State != ledger.StateReady || s.lease.Agent != "" || s.ending || s.leasing || s.brief.Self || s.old && !d.mu.opened {
			continue
		}
		if why == nil || why.Of.Capability != s.brief.Capability {
			why = d.Why(s.brief.Capability, agent)
		}
		if s.why = why; s.brief.Logged {
			s.leasing = true
			d.hand(i, agent)
			out = append(out, Grant{ID: s.brief.ID, LeaseMillis: s.brief.LeaseMillis, Attempt: s.brief.Attempts + 1, Logged: true})
			continue
		}
		s.epoch, s.last = max(s.epoch+1, d.mu.term<<EpochTermShift|1), agent
		s.lease = lease{Agent: agent, node: node, Epoch: s.epoch, Assigned: nowMillis,
			Expires: nowMillis + s.brief.LeaseMillis, confirmBy: nowMillis + confirmMillis, pinAt: nowMillis + pinAfterMillis}
		d.hand(i, agent)
		d.mu.leased++
		d.rearm(i)
		out = append(out, Grant{ID: s.brief.ID, Epoch: s.epoch, LeaseMillis: s.brief.LeaseMillis, Attempt: s.brief.Attempts + 1})
	}
	return out
}

// claimVerdict says whether a holder's claim stands.
type claimVerdict uint8

const (
	ClaimHolds   claimVerdict = iota
	ClaimStale                // someone else, or nobody any more, holds it: the epoch is over
	claimUnknown              // the desk knows no lease: the ledger decides
	ClaimNoDesk               // not the leader (any more)
)

// claim looks a claim up. Call with the lock held.
func (d *Desk) claim(id ledger.TaskID, agent string, epoch uint64) (uint32, claimVerdict) {
	if d.mu.term == 0 {
		return 0, ClaimNoDesk
	}
	i, ok := d.find(id)
	if !ok {
		return 0, claimUnknown
	}
	s := d.mu.slots[i]
	switch {
	case s.lease.Agent == agent && s.lease.Epoch == epoch:
		return i, ClaimHolds
	case s.brief.State == ledger.StateUnknown && s.brief.Holder == agent && s.brief.Epoch == epoch:
		return i, claimUnknown // it came back: the ledger decides
	case s.lease.Agent != "" || epoch <= s.brief.Epoch || epoch < s.epoch:
		return i, ClaimStale
	case epoch == s.epoch && agent == s.last: // given back, or never confirmed
	case !s.old || epoch>>EpochTermShift == 0 || epoch>>EpochTermShift >= d.mu.term:
		return i, ClaimStale // the desk knows every epoch of this term: that one is another task's, or made up
	}
	return i, claimUnknown
}

// held is what renewing tells of a lease.
type held struct {
	Expires     int64
	LeaseMillis int64
	Started     bool
}

// Renew prolongs a lease; start marks it running, progress (nil: none) is
// kept. A holder whose lease the desk lost in a leader change gets it back
// when nobody else was given the task meanwhile.
func (d *Desk) Renew(q *RenewRequest, nowMillis int64) (held, claimVerdict) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, v := d.claim(q.ID, q.Agent, q.Epoch)
	if v == claimUnknown {
		d.restore(Report{ID: q.ID, Agent: q.Agent, Node: q.Node, Epoch: q.Epoch}, nowMillis)
		if i, v = d.claim(q.ID, q.Agent, q.Epoch); v == ClaimHolds {
			d.mu.slots[i].gen++ // its queued handle, if any, is stale
		}
	}
	if v != ClaimHolds {
		return held{}, v
	}
	s := d.mu.slots[i]
	lasts := max(s.brief.LeaseMillis, q.Hold, s.lease.Expires-nowMillis) // never less than the agent was told
	s.lease.Expires, s.lease.confirmed, s.lease.node = nowMillis+lasts, true, q.Node
	if (q.Start || q.Progress != nil) && s.lease.Started == 0 {
		s.lease.Started = nowMillis
	}
	if q.Start && s.lease.began == 0 {
		if s.lease.began = nowMillis; s.brief.AttemptMillis > 0 {
			s.lease.pinAt = nowMillis + pinAfterMillis // the next leader needs it for the time limit
		}
	}
	s.extend(q.Hold, nowMillis)
	if q.Progress != nil {
		s.lease.Progress = q.Progress
	}
	d.rearm(i)
	return held{Expires: s.lease.Expires + d.Offset(), LeaseMillis: lasts, Started: s.lease.Started != 0}, v
}

// Confirm notes that leases arrived at their agent's node.
func (d *Desk) Confirm(id ledger.TaskID, epoch uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i, ok := d.find(id); ok && d.mu.slots[i].lease.Epoch == epoch && !d.mu.slots[i].lease.confirmed {
		l := &d.mu.slots[i].lease
		l.confirmed, l.pinAt = true, min(l.pinAt, l.Assigned+pinAfterMillis)
		d.rearm(i)
	}
}

// Unconfirm notes that a lease in the log is on its way to a node.
func (d *Desk) Unconfirm(id ledger.TaskID, epoch, node uint64, nowMillis int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i, ok := d.find(id); ok && d.mu.slots[i].lease.Epoch == epoch {
		l := &d.mu.slots[i].lease
		l.node, l.confirmed, l.confirmBy = node, false, nowMillis+confirmMillis
		d.rearm(i)
	}
}

// GiveBack ends a lease that nobody began with; no attempt is counted. One
// that is in the log needs the command returned. It is not done if the desk is
// not (yet) the one that knows the leases.
func (d *Desk) GiveBack(id ledger.TaskID, epoch uint64) (c ledger.Command, done bool) {
	d.mu.Lock()
	if d.mu.term == 0 || !d.mu.opened && epoch>>EpochTermShift < d.mu.term {
		d.mu.Unlock()
		return nil, false
	}
	i, ok := d.find(id)
	if !ok || d.mu.slots[i].lease.Agent == "" || d.mu.slots[i].lease.Epoch != epoch || d.mu.slots[i].ending {
		d.mu.Unlock()
		return nil, true
	}
	if s := d.mu.slots[i]; s.brief.Logged {
		defer d.mu.Unlock()
		return &ledger.Release{ID: id, Agent: s.lease.Agent, Epoch: epoch}, true
	} else if s.lease.pinSent {
		defer d.mu.Unlock()
		return &ledger.Unpin{ID: id, Agent: s.lease.Agent, Epoch: epoch}, true
	}
	r := d.takeBack(i)
	d.mu.Unlock()
	d.push([]Ready{r})
	return nil, true
}

func (d *Desk) takeBack(i uint32) Ready {
	s := d.mu.slots[i]
	s.lease = lease{}
	d.unhand(i)
	s.gen++
	d.mu.leased--
	d.rearm(i)
	return d.ready(i)
}

// Settling admits a completion or failure to the log: a claim that holds is
// marked ending (so that no expiry overtakes it) and gets the times the desk
// knows; a stale one is refused here.
func (d *Desk) Settling(id ledger.TaskID, agent string, epoch uint64, nowMillis int64) (assigned, started int64, from string, v claimVerdict) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, v := d.claim(id, agent, epoch)
	if v != ClaimHolds {
		return 0, 0, "", v
	}
	s := d.mu.slots[i]
	s.ending, s.nextTry = true, nowMillis+ProposeAgainMs
	started = s.lease.Started
	if started == 0 {
		started = s.lease.Assigned // complete and fail imply start
	}
	return s.lease.Assigned + d.Offset(), started + d.Offset(), s.lease.From(), v
}

// Overlay is what the desk adds to a task's replicated state, for people.
func (d *Desk) Overlay(id ledger.TaskID) (l lease, epoch uint64, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, found := d.find(id)
	if !found {
		return lease{}, 0, false
	}
	l = d.mu.slots[i].lease
	l.Expires += d.Offset()
	return l, d.mu.slots[i].epoch, l.Agent != ""
}

// Lost collects the expiries of everything an agent held.
func (d *Desk) Lost(agent string) []ledger.Command {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.leased == 0 {
		return nil
	}
	var cmds []ledger.Command
	for i := range d.mu.slots {
		if s := d.mu.slots[i]; s.lease.Agent == agent && agent != "" && !s.ending {
			cmds = append(cmds, &ledger.Expire{ID: s.brief.ID, Agent: agent, Epoch: s.lease.Epoch, Reason: ledger.ReasonAgentLost})
		}
	}
	return cmds
}

// AnyScore bounds bestIdler's choice by nothing.
func AnyScore(func(agent string) (float64, bool)) float64 { return math.Inf(-1) }

// WaitingBehind is a handle's task and who was given it last; zero: it stands
// for none that waits.
func (d *Desk) WaitingBehind(h sched.Handle) (b ledger.Brief, last string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, ok := d.slotOf(h)
	if !ok || !d.mu.slots[i].waits() {
		return ledger.Brief{}, ""
	}
	return d.mu.slots[i].brief, d.mu.slots[i].last
}
