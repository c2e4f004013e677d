package task

import (
	"fmt"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// This file is a task's side of a concurrency or rate limit; limit_queue.go is the home shard's.
//
// A task with a limit is ready or running only while it holds a slot. Every transition passes
// through [Tasks.withSlot], so no command can start a task without a slot or keep one by mistake.
//
// The two shards exchange letters, which may be late, repeated or reordered. Each request for a slot
// has a new round. The home shard frees a round's slot only when the task's shard reports that the
// round is over, and the task accepts a grant only for its current round. A repeated request for a past
// round is granted like any other, and then reported as over again.

// LimitRef names a task's limit. It is immutable.
type LimitRef struct {
	Name, Key string
	Home      uint32 // the shard that counts the limit's slots
}

// SlotState is a task's progress with its limit.
type SlotState uint8

// The slot states.
const (
	SlotNone    SlotState = iota // the task needs no slot
	SlotWaiting                  // the task is submitted, and waits only for a slot
	SlotGranted                  // the task is ready
	SlotInUse                    // the task is running, or is unknown and may still run; see also Slot.Keep
	slotStateEnd
)

// Slot is the state of a task's latest request for a slot.
type Slot struct {
	Round  uint32 // number of requests so far
	State  SlotState
	Leased bool // the task was leased in this round
	Resume bool // the task's last lease ended in a suspension, so the next one is not a start
	Keep   bool `json:",omitempty"` // once in use, the slot stays so until the task finishes
}

func (s Slot) append(dst []byte) []byte {
	return appendBoolPair(wire.AppendBool(append(wire.AppendUint(dst, uint64(s.Round)), uint8(s.State)), s.Leased), s.Resume, s.Keep)
}

func readSlot(r *wire.Reader) Slot {
	s := Slot{Round: r.Uint32(), State: SlotState(r.U8()), Leased: r.Bool()}
	s.Resume, s.Keep = readBoolPair(r)
	if s.State >= slotStateEnd {
		r.Fail("unknown slot state")
	}
	return s
}

func (l *LimitRef) append(dst []byte) []byte {
	return wire.AppendUint(wire.AppendString(wire.AppendString(dst, l.Name), l.Key), uint64(l.Home))
}

func readLimitRef(r *wire.Reader) *LimitRef { return &LimitRef{r.Str(), r.Text(), r.Uint32()} }

// withoutKey returns a copy without the key, which may identify a person. l may be nil.
func (l *LimitRef) withoutKey() *LimitRef {
	if l == nil {
		return nil
	}
	return &LimitRef{Name: l.Name, Home: l.Home}
}

// flawed reports whether a task of the fleet cannot have this limit. l may be nil.
func (l *LimitRef) flawed(fleet []byte) bool {
	return l != nil && (!LimitName{string(fleet), l.Name}.valid() || len(l.Key) > MaxLimitKeyBytes)
}

// withSlot requests or frees the slot of a task that is about to move to the given state. It returns
// the state to move to instead: a task that would be ready without a slot is submitted.
func (t *Tasks) withSlot(e *entry, to shard.State) shard.State {
	s := &e.x.Slot
	switch {
	case s.Keep && s.State == SlotInUse && !to.Terminal():
	case to == shard.StateReady && s.State == SlotGranted:
	case to == shard.StateReady && s.State == SlotWaiting:
		return shard.StateSubmitted
	case to == shard.StateReady:
		t.freeSlot(e)
		s.Round = max(s.Round, uint32(t.losses.Last().EpochFloor>>EpochTermShift)) // the home shard may remember lost rounds
		s.Round, s.State, s.Leased = s.Round+1, SlotWaiting, false
		t.outbox.send(e.x.Terms.Limit.Home, e.slotRequest(s.asking()))
		return shard.StateSubmitted
	case to == shard.StateRunning && s.State == SlotGranted:
		if !s.Resume {
			t.outbox.send(e.x.Terms.Limit.Home, &LimitUse{ID: e.id, Round: s.Round, Phase: LimitBegun})
		}
		s.State, s.Leased, s.Resume = SlotInUse, true, false
	case to == shard.StateRunning: // a steal or a handoff passes the slot on
	case to == shard.StateUnknown && s.State == SlotInUse && !e.x.Inquiry.Happened: // the holder may still be at work
	default:
		t.freeSlot(e)
		s.Resume = s.Resume && !to.Terminal()
	}
	return to
}

// resumeWithoutStart exempts the next lease of a task that suspends from its limit's rate. Otherwise the rate
// would depend on how often the handler waits.
func (e *entry) resumeWithoutStart() {
	if e.x != nil && e.x.Terms.Limit != nil {
		e.x.Slot.Resume = true
	}
}

func (e *entry) slotRequest(phase LimitPhase) *LimitUse {
	l := e.x.Terms.Limit
	return &LimitUse{ID: e.id, Round: e.x.Slot.Round, Phase: phase, LimitName: LimitName{e.class.fleet, l.Name}, Key: l.Key, Priority: e.priority}
}

// freeSlot ends the task's current round, if it has one.
func (t *Tasks) freeSlot(e *entry) {
	if s := &e.x.Slot; s.State != SlotNone {
		s.State = SlotNone
		t.outbox.send(e.x.Terms.Limit.Home, &LimitUse{ID: e.id, Round: s.Round, Phase: s.ending()})
	}
}

func (s Slot) asking() LimitPhase {
	if s.Resume {
		return LimitAskResume
	}
	return LimitAsk
}

func (s Slot) ending() LimitPhase {
	if s.Leased {
		return LimitOver
	}
	return LimitUnused
}

func (t *Tasks) limitGrant(c *LimitGrant) shard.Outcome {
	i, e := t.find(c.ID)
	if e == nil || e.x == nil || e.x.Terms.Limit == nil || e.x.Slot.Round != c.Round {
		t.outbox.send(c.Home, &LimitUse{ID: c.ID, Round: c.Round, Phase: LimitOver}) // whether it was leased is no longer known
		return shard.Outcome{Code: shard.NotDue, ID: c.ID}
	}
	s, name := &e.x.Slot, e.x.Terms.Limit.Name
	switch {
	case s.State == SlotNone:
		t.outbox.send(c.Home, &LimitUse{ID: c.ID, Round: c.Round, Phase: s.ending()})
		return e.outcome(shard.NotDue, false)
	case s.State == SlotInUse, s.State == SlotGranted && !c.Revoke:
		return e.outcome(shard.OK, true)
	case c.Revoke:
		t.freeSlot(e)
		t.rec = shard.Record{Verb: shard.VerbHold, Detail: t.recordText(fmt.Sprintf("limit %s changed", name))}
	default:
		s.State = SlotGranted
		s.Keep = c.Keep
		t.rec = shard.Record{Verb: shard.VerbDue, Detail: t.recordText("a slot of limit " + name)}
	}
	t.move(i, e, t.waitingState(e), false)
	return e.outcome(shard.OK, false)
}

func (e *entry) limited() bool { return e.x != nil && e.x.Slot.State != SlotNone }

// limitedTasks returns the unfinished tasks that wait for a slot or hold one, in ID order.
func (t *Tasks) limitedTasks() (places []uint32) {
	t.pageInAll(func(s *stub) bool { return s.has(traitLimited) })
	for w := t.order.from(shard.TaskID{}); ; w.next() {
		it, ok := w.peek()
		if !ok {
			return places
		}
		if t.slab.at(it.place).limited() {
			places = append(places, it.place)
		}
	}
}

// slotHolders lists the tasks that use a slot of a limit in the given home shard.
func (t *Tasks) slotHolders(home uint32) (holds []LimitUse) {
	for _, i := range t.limitedTasks() {
		e := t.slab.at(i)
		holding := e.x.Slot.State == SlotInUse || e.x.Slot.State == SlotGranted && t.journal.Rules >= shard.Format4
		if holding && e.x.Terms.Limit.Home == home {
			holds = append(holds, *e.slotRequest(LimitHold))
		}
	}
	return holds
}

// limitRecount tells a home shard that was restored which tasks still use its slots.
func (t *Tasks) limitRecount(c *LimitRecount) shard.Outcome {
	t.outbox.send(c.Home, &LimitHolders{Shard: t.shard, Holds: t.slotHolders(c.Home)})
	return shard.Outcome{}
}

// askAgainAfterRestore repeats every request for a slot, because the home shards have forgotten theirs.
func (t *Tasks) askAgainAfterRestore() {
	for _, i := range t.limitedTasks() {
		e := t.entryForUpdate(i)
		switch s := &e.x.Slot; s.State {
		case SlotInUse:
			t.outbox.send(e.x.Terms.Limit.Home, e.slotRequest(LimitHold))
		case SlotWaiting:
			s.State = SlotNone
			t.withSlot(e, shard.StateReady)
			t.touch(i, e)
		default:
			s.State = SlotNone
			t.rec = shard.Record{Verb: shard.VerbClusterRestored, Detail: "it waits for a slot of its limit again"}
			t.move(i, e, shard.StateReady, false)
		}
	}
}
