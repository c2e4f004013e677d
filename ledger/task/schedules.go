package task

import (
	"fmt"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// prefixSchedule is the row of a [ScheduleCursor], named by the key hash of its fleet and name.
const prefixSchedule = 'L'

// Limits of a [ScheduleAdvance].
const (
	MaxScheduleStateBytes = 16 << 10
	maxScheduleSkips      = 8
)

// ScheduleCursor is the progress of a cron schedule. It is stored in the shard that receives the schedule's
// tasks, so that a task and the progress past its time are committed, checkpointed and backed up together.
// The schedule's definition is a control.Resource.
type ScheduleCursor struct {
	Fleet, Name string
	Version     uint64 // number of advances; 0 if the schedule has no cursor
	Failing     bool   // the health check should examine State
	State       []byte // opaque, so that applying a command needs no calendar and no time zone
}

func (c *ScheduleCursor) append(dst []byte) []byte {
	dst = wire.AppendUint(wire.AppendString(wire.AppendString(dst, c.Fleet), c.Name), c.Version)
	return wire.AppendBytes(wire.AppendBool(dst, c.Failing), c.State)
}

func readScheduleCursor(r *wire.Reader) ScheduleCursor {
	return ScheduleCursor{r.Str(), r.Str(), r.Uint(), r.Bool(), r.Bytes()}
}

func scheduleRowName(fleet, name string) [16]byte { return wire.KeyHash([]byte(fleet), []byte(name)) }

// ScheduleAdvance replaces a schedule's cursor and creates its task, or does neither. The outcome is [shard.NotDue]
// unless the stored cursor has the command's Version and the command is applied in its Term. The term keeps a
// delayed command from matching a cursor that was deleted in the meantime.
//
// With a task, the outcome is the task's. If the task is rejected or already exists, the cursor stays.
type ScheduleAdvance struct {
	ScheduleCursor          // an empty State deletes the cursor
	Term           uint64   // the raft term in which the proposer read the cursor
	Skips          []string // one audit record each, for times that created no task
	Task           []byte   // an encoded Submit or Declare; may be empty
}

func (c *ScheduleAdvance) validate() string {
	switch {
	case c.Fleet == "" || c.Name == "" || max(len(c.Fleet), len(c.Name)) > wire.MaxNameBytes:
		return "the schedule's fleet or name is missing or too long"
	case len(c.State) > MaxScheduleStateBytes || len(c.Skips) > maxScheduleSkips:
		return fmt.Sprintf("the state exceeds %d bytes, or there are more than %d skips", MaxScheduleStateBytes, maxScheduleSkips)
	case len(c.Task) == 0:
		return ""
	}
	task, _ := DecodeCommand(c.Task)
	var fleet string
	switch task := task.(type) {
	case *Submit:
		fleet = task.Spec.Fleet
	case *Declare:
		fleet = task.Spec.Fleet
	}
	if fleet != c.Fleet || len(c.State) == 0 {
		return "the task must be a submission to the schedule's fleet, and needs a state"
	}
	return ""
}

// scheduleTable holds a shard's cursors. Stored cursors are never modified.
type scheduleTable struct {
	rows map[[16]byte]*ScheduleCursor
	sum  uint64 // order-independent digest
}

// set stores a cursor, or deletes the row if c is nil.
func (s *scheduleTable) set(name [16]byte, c *ScheduleCursor) {
	if old := s.rows[name]; old != nil {
		s.sum -= wire.HashBytes(prefixSchedule, old.append(nil))
		delete(s.rows, name)
	}
	if c == nil {
		return
	}
	if s.rows == nil {
		s.rows = map[[16]byte]*ScheduleCursor{}
	}
	s.rows[name] = c
	s.sum += wire.HashBytes(prefixSchedule, c.append(nil))
}

func (s *scheduleTable) row(name [16]byte) []byte {
	if c := s.rows[name]; c != nil {
		return c.append(nil)
	}
	return nil
}

func (s *scheduleTable) restore(name [16]byte, r *wire.Reader) {
	c := readScheduleCursor(r)
	if c.State = wire.Clone(c.State); scheduleRowName(c.Fleet, c.Name) != name {
		r.Fail("the key does not match the schedule")
	}
	s.set(name, &c)
}

// ScheduleCursor returns a schedule's cursor, whose Version is 0 if there is none. Callers must not modify its State.
func (t *Tasks) ScheduleCursor(fleet, name string) ScheduleCursor {
	if c := t.schedules.rows[scheduleRowName(fleet, name)]; c != nil {
		return *c
	}
	return ScheduleCursor{Fleet: fleet, Name: name}
}

// ScheduleCursors returns all cursors of the shard, in no particular order. Callers must not modify them.
func (t *Tasks) ScheduleCursors() []*ScheduleCursor {
	list := make([]*ScheduleCursor, 0, len(t.schedules.rows))
	for _, c := range t.schedules.rows {
		list = append(list, c)
	}
	return list
}

func (t *Tasks) scheduleAdvance(c *ScheduleAdvance) (o shard.Outcome) {
	if detail := c.validate(); detail != "" {
		return shard.Outcome{Code: shard.Invalid, Detail: detail}
	}
	if c.Term != t.term || c.Version != t.ScheduleCursor(c.Fleet, c.Name).Version {
		return shard.Outcome{Code: shard.NotDue, Detail: "the schedule has advanced, or its shard has a new leader"}
	}
	if len(c.Task) > 0 {
		if o = t.decide(&wire.Reader{Data: c.Task, Alias: true, Names: &t.names.Interner}); o.Code != shard.OK || o.Replayed {
			return o
		}
	}
	var next *ScheduleCursor
	if len(c.State) > 0 {
		next = &ScheduleCursor{c.Fleet, c.Name, c.Version + 1, c.Failing, wire.Clone(c.State)}
	}
	name := scheduleRowName(c.Fleet, c.Name)
	t.schedules.set(name, next)
	t.extras.add(prefixSchedule, name)
	for _, skip := range c.Skips {
		t.journal.Write(&shard.Record{Index: t.index, TimeMillis: t.now, Verb: shard.VerbScheduleSkip, Fleet: c.Fleet,
			Detail: wire.Cut(t.journal.RecordText(c.Name+": "+skip), wire.MaxDetailBytes)})
	}
	return o
}
