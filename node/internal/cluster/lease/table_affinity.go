package lease

import (
	"cmp"
	"fmt"
	"math/bits"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/sched"
)

// Preference describes a task that has an affinity key or a parent.
type Preference struct {
	AffinityKey               // Key is empty if the task has only a parent
	Capability  string        // action:target
	Parent      ledger.TaskID // zero: none
	WaitMillis  int64
	Until       int64 // ledger time at which the wait ends
	// Free is set if the task waits for nobody: an attempt failed, or the preferred agent was refused or lost.
	Free  bool
	Owner string // agent in whose lane the task waits or waited, if any
	Taker string // agent that took the task from that lane
	// Undo is set in a [Ready] whose previous lease changed the owner of the key but was never started. It reverts
	// that change.
	Undo func()
}

// affinity is the state of a slot whose task has a [Preference].
type affinity struct {
	owner   string       // agent in whose lane the task waits or waited; "" for the shared queue
	lanes   *sched.Lanes // the owner's lanes
	timer   *time.Timer  // lets thieves take the task when its wait ends
	refused bool         // an agent could not be given the task
	taker   string       // agent that took the task from the queue or lane
	passed  bool         // an agent passed the task on to one that was idle for longer
	undo    func()
}

func (a *affinity) leaveLane() {
	if a.timer != nil {
		a.timer.Stop()
	}
	a.owner, a.lanes, a.timer, a.taker, a.passed = "", nil, nil, "", false
}

func (s *slot) preference() Preference {
	b, a := &s.brief, s.affinity
	return Preference{AffinityKey: AffinityKey{b.Fleet, b.Affinity}, Capability: b.Capability, Parent: b.Parent, WaitMillis: b.AffinityWaitMillis,
		Until: b.ReadyMillis + b.AffinityWaitMillis, Free: a.refused || b.Attempts > 0 || a.lanes != nil && a.lanes.Closed(), Owner: a.owner, Taker: a.taker}
}

// prefer returns the preference of a task that is about to be queued. Call with the lock held.
func (d *Table) prefer(s *slot) *Preference {
	if s.affinity == nil {
		s.affinity = &affinity{}
		d.Preferring.Add(1)
	}
	s.affinity.leaveLane()
	p := s.preference()
	p.Undo, s.affinity.undo = s.affinity.undo, nil
	return &p
}

// forgetAffinity releases the affinity state of a slot that is being cleared. Call with the lock held.
func (d *Table) forgetAffinity(s *slot) {
	if s.affinity != nil {
		s.affinity.leaveLane()
		d.Preferring.Add(-1)
	}
}

// refuse stops a task from waiting for its preferred agent, which may be the one that was refused.
func (s *slot) refuse() {
	if s.affinity != nil {
		s.affinity.refused = true
	}
}

// NoWait is the lane group of the tasks whose wait is over. The caller of [Table.EnterLane] must release them
// once it knows that their owner is not waiting for work.
const NoWait = 0

// EnterLane puts a task into an agent's lanes, from which it may be stolen after waitMillis. It returns false if the
// lanes are closed.
func (d *Table) EnterLane(x sched.Item, lanes *sched.Lanes, owner string, waitMillis int64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, ok := d.slotOf(x.Handle)
	if !ok || d.slot(i).affinity == nil {
		return true // the task has changed since, and was queued again if necessary
	}
	s, group := d.slot(i), uint8(NoWait)
	if waitMillis > 0 {
		group = uint8(bits.Len64(uint64(s.brief.AffinityWaitMillis)))
	}
	place, ok := lanes.Push(x, group)
	if !ok {
		return false
	}
	a := s.affinity
	a.leaveLane()
	if a.owner, a.lanes = owner, lanes; waitMillis > 0 {
		a.timer = time.AfterFunc(time.Duration(waitMillis)*time.Millisecond, place.Release)
	}
	return true
}

// PreferenceOf returns the preference of a queued task. ok is false if it has none or cannot be leased now.
func (d *Table) PreferenceOf(h sched.Handle) (id ledger.TaskID, p Preference, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, ok := d.slotOf(h)
	if !ok {
		return id, p, false
	}
	s := d.slot(i)
	if s.affinity == nil || !s.waits() || s.classes != d.classes.Load() {
		return id, p, false
	}
	return s.brief.ID, s.preference(), true
}

// TaskPreference returns the preference of an open task, leased or not.
func (d *Table) TaskPreference(id ledger.TaskID) (p Preference, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i, ok := d.find(id); ok && d.slot(i).affinity != nil {
		return d.slot(i).preference(), true
	}
	return p, false
}

// OnRequeue sets the function that is passed on as [Preference.Undo] if a task is queued again.
func (d *Table) OnRequeue(id ledger.TaskID, undo func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i, ok := d.find(id); ok && d.slot(i).affinity != nil {
		d.slot(i).affinity.undo = undo
	}
}

// PassOn returns the scheduler entry of a dequeued task, so that it can be offered to another agent. ok is false if
// the task was passed on before.
func (d *Table) PassOn(h sched.Handle) (r Ready, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, ok := d.slotOf(h)
	if !ok || d.slot(i).affinity == nil || d.slot(i).affinity.passed {
		return r, false
	}
	s := d.slot(i)
	s.affinity.passed = true
	return Ready{Handle: h, Fleet: s.brief.Fleet, Capability: d.Class(&s.brief), Band: s.band(), Millis: s.brief.ReadyMillis}, true
}

// HoldsAny reports whether an agent has a lease in this shard.
func (d *Table) HoldsAny(agent string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	h := d.mu.holders.of[agent]
	return h != nil && h.count > 0
}

// TakenFromLane records that an agent took a task from its lane.
func (d *Table) TakenFromLane(id ledger.TaskID, agent string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i, ok := d.find(id); ok && d.slot(i).affinity != nil {
		a := d.slot(i).affinity
		if a.taker = agent; a.timer != nil {
			a.timer.Stop()
		}
	}
}

// Requeue queues a waiting task again, which makes h stale.
func (d *Table) Requeue(h sched.Handle) {
	d.mu.Lock()
	var out []Ready
	if i, ok := d.slotOf(h); ok && d.slot(i).waits() {
		d.slot(i).gen++
		out = append(out, d.ready(i))
	}
	d.mu.Unlock()
	d.push(out)
}

// LastHolder returns the agent that holds an open task or held it last in this term, or "".
func (d *Table) LastHolder(id ledger.TaskID) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i, ok := d.find(id); ok {
		return cmp.Or(d.slot(i).lease.Agent, d.slot(i).last)
	}
	return ""
}

// reason says why the task prefers its lane's owner.
func (p *Preference) reason() string {
	if p.Key != "" {
		return fmt.Sprintf("the preferred agent for affinity key %q", p.Key)
	}
	return "the agent of parent task " + p.Parent.String()
}

// ExplainWait describes a task that waits in a lane, or returns "". The result reserved is true until other agents
// may steal the task.
func (p *Preference) ExplainWait(ledgerMillis int64) (text string, reserved bool) {
	if p.Owner == "" || p.Free {
		return "", false
	}
	text = fmt.Sprintf("waits in the lane of %s, %s; any idle agent may steal it", p.Owner, p.reason())
	if ledgerMillis < p.Until {
		return text + " from " + spec.TimeOf(p.Until).Format(time.RFC3339), true
	}
	return text, false
}

// ExplainLease describes how an agent took a task from a lane, or returns "".
func (p *Preference) ExplainLease(agent string) string {
	switch {
	case p.Taker != agent:
		return ""
	case p.Owner == agent:
		return fmt.Sprintf("given to %s, %s (lane hit)", agent, p.reason())
	}
	return fmt.Sprintf("stolen by %s from the lane of %s, %s (lane steal)", agent, p.Owner, p.reason())
}
