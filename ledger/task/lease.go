package task

import (
	"encoding/binary"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Most leases exist only in the memory of the shard's leader. A pin is a replicated copy
// of one that the next leader must honour. It changes neither the task's state nor the
// audit log, and it is deleted when the lease ends. A lease that the log granted can be
// pinned too, to replicate its start time and an extended duration.

// prefixPin and a task ID are the key of a pin's row; see [Pin.appendFields].
const prefixPin = 'l'

// Pin replicates a lease. Repeating it never shortens the lease. Since format 3.
type Pin struct {
	ID             shard.TaskID
	Agent          string
	Epoch          uint64
	HoldMillis     int64 // longest duration that the holder requested; 0: the task's own
	AssignedMillis int64
	StartedMillis  int64 // 0: the holder has not reported a start
}

// IsWait reports whether the pin stands for a run of releases that are not in the log, instead of one lease. Only the
// shard's leader interprets its times. Since format 5.
func (c *Pin) IsWait() bool { return c.AssignedMillis < 0 }

func (c *Pin) appendFields(dst []byte) []byte {
	dst = wire.AppendInt(wire.AppendUint(wire.AppendString(dst, c.Agent), c.Epoch), c.HoldMillis)
	return wire.AppendInt(wire.AppendInt(dst, c.AssignedMillis), c.StartedMillis)
}

func (c *Pin) readFields(r *wire.Reader) {
	c.Agent, c.Epoch, c.HoldMillis = r.Str(), r.Uint(), r.Int()
	c.AssignedMillis, c.StartedMillis = r.Int(), r.Int()
}

// current reports whether the pinned lease can still be the task's newest one.
func (c *Pin) current(e *entry) bool {
	return e.state == shard.StateReady && c.Epoch > e.epoch || e.state == shard.StateRunning && c.Epoch == e.epoch && c.Agent == e.agent
}

// Unpin ends a lease from the leader's memory that was returned unstarted, without
// using an attempt. It also fences a [Pin] of that lease that arrives later. Since format 3.
type Unpin struct {
	ID    shard.TaskID
	Agent string
	Epoch uint64
}

// pinTable holds a shard's pins. The zero value is empty.
type pinTable struct {
	byTask map[shard.TaskID]*Pin
	sum    uint64 // of the pins' hashes, for the shard's digest
	leases int    // pins that are not waits
}

func (c *Pin) hash() uint64 {
	return wire.HashBytes(binary.BigEndian.Uint64(c.ID[8:]), c.appendFields(make([]byte, 0, 128)))
}

func (p *pinTable) put(c *Pin) {
	if p.byTask == nil {
		p.byTask = map[shard.TaskID]*Pin{}
	}
	p.byTask[c.ID] = c
	p.sum += c.hash()
	if !c.IsWait() {
		p.leases++
	}
}

func (p *pinTable) remove(c *Pin) {
	delete(p.byTask, c.ID)
	p.sum -= c.hash()
	if !c.IsWait() {
		p.leases--
	}
}

// hasLease reports whether a task has a pin that is not a wait.
func (p *pinTable) hasLease(id shard.TaskID) bool {
	c := p.byTask[id]
	return c != nil && !c.IsWait()
}

// holdOf returns the extended duration of a task's lease, or 0.
func (p *pinTable) holdOf(id shard.TaskID) int64 {
	if c := p.byTask[id]; c != nil {
		return c.HoldMillis
	}
	return 0
}

// row returns the value of a pin's row, or nil if the task has no pin.
func (p *pinTable) row(id shard.TaskID) []byte {
	if c := p.byTask[id]; c != nil {
		return c.appendFields(nil)
	}
	return nil
}

func (p *pinTable) restore(name [16]byte, r *wire.Reader) {
	c := &Pin{ID: name}
	c.readFields(r)
	p.put(c)
}

func (t *Tasks) pin(c *Pin) shard.Outcome {
	if c.Agent == "" || len(c.Agent) > wire.MaxNameBytes || c.HoldMillis < 0 || c.HoldMillis > maxDelayMillis {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the agent name is missing or too long, or the lease duration is out of range"}
	}
	i, e := t.find(c.ID)
	if e == nil {
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	}
	old := t.pins.byTask[c.ID]
	if !c.current(e) || old != nil && (old.Epoch > c.Epoch || old.Epoch == c.Epoch && old.Agent != c.Agent) {
		return e.outcome(shard.StaleLease, false)
	}
	if old != nil {
		if t.pins.remove(old); old.Epoch == c.Epoch {
			c.HoldMillis, c.StartedMillis = max(c.HoldMillis, old.HoldMillis), max(c.StartedMillis, old.StartedMillis)
		}
	}
	t.pins.put(c)
	if old != nil && !old.IsWait() {
		t.noteCached(i, e)
	}
	t.extras.add(prefixPin, c.ID)
	return e.outcome(shard.OK, false)
}

func (t *Tasks) unpin(c *Unpin) shard.Outcome {
	if c.Agent == "" || len(c.Agent) > wire.MaxNameBytes {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the agent name is missing or too long"}
	}
	i, e := t.find(c.ID)
	if e == nil {
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	}
	if p := t.pins.byTask[c.ID]; e.state != shard.StateReady || c.Epoch <= e.epoch || p != nil && p.Epoch > c.Epoch {
		return e.outcome(shard.NotDue, false)
	}
	e.epoch, e.ended = c.Epoch, endSettled
	t.setState(i, e, shard.StateReady)
	t.rec = shard.Record{Verb: shard.VerbRelease, Agent: c.Agent, Epoch: c.Epoch}
	t.record(e, shard.StateReady, shard.StateReady)
	t.emitEvent(e, shard.StateReady, "", false) // without an agent: no attempt ended
	return e.outcome(shard.OK, false)
}

// dropPin deletes the pin of a task that changed state or holder, unless the log still
// has the pinned lease open.
func (t *Tasks) dropPin(e *entry) {
	if p := t.pins.byTask[e.id]; p != nil && (!e.open() || e.epoch != p.Epoch) {
		t.pins.remove(p)
		t.extras.add(prefixPin, e.id)
	}
}

// Pins yields the pinned leases that are still current, and all waits, in no particular order.
func (t *Tasks) Pins(yield func(Pin) bool) {
	for _, p := range t.pins.byTask {
		i := t.byID.find((*[16]byte)(&p.ID))
		current := p.IsWait() || i != 0 && p.current(t.slab.at(i))
		if current && !yield(*p) {
			return
		}
	}
}

// Pinned reports whether a task has a wait, or a pin with at least the given epoch.
func (t *Tasks) Pinned(id shard.TaskID, epoch uint64) bool {
	p := t.pins.byTask[id]
	return p != nil && (p.IsWait() || p.Epoch >= epoch)
}

// Interrupt is a [Cancel] or [Timeout] of a task whose lease exists only in the shard leader's
// memory. The leader includes the lease so that the audit log names the holder. Since format 2.
//
//codec:text Reason
type Interrupt struct {
	ID             shard.TaskID
	TimedOut       bool
	By, Reason     string // as in Cancel
	Agent          string
	Epoch          uint64
	AssignedMillis int64
	StartedMillis  int64 // 0: not started
}

func (t *Tasks) interrupt(c *Interrupt) shard.Outcome {
	if c.Agent == "" || len(c.Agent) > wire.MaxNameBytes {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the agent's name is missing, or too long"}
	}
	held := c
	if _, e := t.find(c.ID); e == nil || e.state != shard.StateReady || c.Epoch <= e.epoch || e.x != nil && e.logged() {
		held = nil // the lease is stale, or the log has its own
	}
	if c.TimedOut {
		return t.timeout(c.ID, held)
	}
	return t.cancel(&Cancel{ID: c.ID, By: c.By, Reason: c.Reason}, held)
}

// end moves a cancelled or timed-out task to its final state. If held is not nil, end first records
// that unreplicated lease. The caller sets t.rec.
func (t *Tasks) end(i uint32, e *entry, to shard.State, held *Interrupt) {
	if held == nil {
		t.move(i, e, to, false)
		return
	}
	rec := t.rec
	t.rec = shard.Record{Verb: shard.VerbLease, Agent: held.Agent, Epoch: held.Epoch, AssignedMillis: held.AssignedMillis, StartedMillis: held.StartedMillis}
	t.record(e, e.state, shard.StateRunning)
	t.rec = rec
	t.rec.Agent, t.rec.Epoch = held.Agent, held.Epoch
	if e.hasUndos() {
		e.steps.epoch = held.Epoch
		to = t.divertToUndo(e, to)
	}
	from := t.setState(i, e, to)
	t.record(e, shard.StateRunning, to)
	t.emitEvent(e, from, "", false)
}

// countInterrupted counts the attempt that a cancellation or a deadline is about to end, and names its holder. held may
// be nil. Since format 6.
func (t *Tasks) countInterrupted(e *entry, held *Interrupt) {
	if t.journal.Rules < shard.Format6 {
		return
	}
	switch pin := t.pins.byTask[e.id]; {
	case e.state == shard.StateRunning:
		t.endAttempt(e, e.agent, e.epoch, e.ended)
	case held != nil:
		t.endAttempt(e, held.Agent, e.epoch, endSettled)
	case pin != nil && !pin.IsWait() && pin.current(e):
		t.endAttempt(e, pin.Agent, e.epoch, endSettled)
	}
}

// revokeLease revokes a replicated lease and returns its holder and epoch for the audit record. In
// format 1 it returns zero values.
func (t *Tasks) revokeLease(e *entry) (agent string, epoch uint64) {
	if t.journal.Rules >= shard.Format2 && e.open() {
		agent, epoch = e.agent, e.epoch
	}
	e.close()
	return agent, epoch
}

// MaxLoad represents 100% load. Loads are in thousandths.
const MaxLoad = 1000

// Steal moves a task that its holder gave up before starting to another agent. The new agent is
// notified only after the command is applied, so every steal is in the audit log.
//
// If the task's leases are replicated, this command moves the lease and the ledger assigns the
// epoch. Otherwise the shard leader has already moved the lease and chosen Epoch, and the ledger
// only records the steal.
type Steal struct {
	ID        shard.TaskID
	From      string // previous holder
	FromEpoch uint64
	Agent     string // new holder
	Node      string // node that Agent is connected to
	Epoch     uint64 // epoch of the new lease; 0: the ledger assigns it
	FromLoad  uint32 // up to MaxLoad
	ToLoad    uint32
}

func (t *Tasks) steal(c *Steal) shard.Outcome {
	switch {
	case c.From == "" || c.Agent == "" || max(len(c.From), len(c.Agent), len(c.Node)) > wire.MaxNameBytes:
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "an agent's name is missing, or a name is too long"}
	case c.From == c.Agent:
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "an agent cannot steal from itself"}
	case max(c.FromLoad, c.ToLoad) > MaxLoad:
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "a load exceeds 1000 (100%)"}
	}
	i, e := t.find(c.ID)
	if e == nil {
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	}
	stolen := shard.Record{Verb: shard.VerbStolen, Agent: c.Agent, Actor: c.Node, StolenFrom: c.From, FromLoad: c.FromLoad, ToLoad: c.ToLoad}
	if e.x != nil && e.x.Terms.Self {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "only the agent that declared this task can perform it"}
	}
	if e.x == nil || !e.logged() {
		if c.Epoch == 0 {
			return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the new epoch is required because this task's leases are not recorded in the log"}
		}
		if e.state != shard.StateReady || c.FromEpoch <= e.epoch || c.Epoch <= c.FromEpoch {
			return e.outcome(shard.NotDue, false)
		}
		t.dropPin(e)
		t.rec = stolen
		t.rec.Epoch = c.Epoch
		t.record(e, e.state, e.state)
		return e.outcome(shard.OK, false)
	}
	if e.state != shard.StateRunning || e.agent != c.From || e.epoch != c.FromEpoch {
		return e.outcome(shard.NotDue, false)
	}
	t.rec = shard.Record{Agent: c.Agent, Actor: c.Node, StolenFrom: c.From, Detail: shard.VerbStolen}
	switch {
	case e.deadline > 0 && e.deadline <= t.now:
		return t.recordRejection(e, shard.DeadlinePassed)
	case t.approvedBy(e, c.Agent):
		return t.recordRejection(e, shard.SelfApproval)
	}
	t.grant(e, c.Agent, c.Node, "")
	t.rec = stolen
	t.rec.Epoch = e.epoch
	t.move(i, e, shard.StateRunning, false)
	return e.outcome(shard.OK, false)
}
