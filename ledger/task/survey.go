package task

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// The reasons of an [InDoubt].
const (
	DoubtOpenEffect     = "open_effect"     // it is verified before it runs
	DoubtLostChild      = "lost_child"      // it runs again and creates the child
	DoubtLostDependency = "lost_dependency" // it fails
	DoubtEndedEffect    = "ended_effect"    // it did not complete, but may have been retried; a retry is verified first
)

// InDoubt is a task whose state after a restore may differ from what happened.
type InDoubt struct {
	ID                shard.TaskID
	Fleet, Capability string
	State             shard.State
	Reason            string
	Missing           shard.TaskID // the lost child or dependency
}

// Survey finds the tasks in doubt from the checkpoint rows of all task shards, in one pass. It keeps eight bytes for
// each task that has neither an effect in doubt nor an open link.
type Survey struct {
	exist    []uint64 // hashes of task IDs
	tasks    map[shard.TaskID]surveyed
	children map[payloadKey]shard.TaskID // by the row of an open step
}

type surveyed struct {
	InDoubt
	waits []shard.TaskID
	open  []openStep
}

// NewSurvey returns an empty survey.
func NewSurvey() *Survey {
	return &Survey{tasks: map[shard.TaskID]surveyed{}, children: map[payloadKey]shard.TaskID{}}
}

// Add adds a row. It replaces an earlier row of the same task, and does not retain its arguments.
func (s *Survey) Add(key, value []byte) error {
	switch {
	case len(key) == len(payloadKey{}) && key[0] == prefixStep:
		step, err := decodeStep(binary.BigEndian.Uint32(key[rowKeySize:]), value)
		if err == nil && step.State == StepOpen && !step.Child.IsZero() {
			s.children[payloadKey(key)] = step.Child
		}
		return err
	case len(key) != rowKeySize:
	case key[0] == prefixTombstone:
		s.exist = append(s.exist, wire.HashBytes(0, key[1:]))
		delete(s.tasks, shard.TaskID(key[1:]))
	case key[0] == prefixOpen || key[0] == prefixEnded:
		s.exist = append(s.exist, wire.HashBytes(0, key[1:]))
		return s.addTask(shard.TaskID(key[1:]), value)
	}
	return nil
}

func (s *Survey) addTask(id shard.TaskID, value []byte) error {
	var w row
	if err := w.decode(id, value); err != nil {
		return err
	}
	e := &w.e
	x := surveyed{InDoubt: InDoubt{ID: id, State: e.state}}
	switch {
	case e.guarantee != shard.ExactlyOnce:
	case e.retryable():
		x.Reason = DoubtEndedEffect
	case !e.state.Terminal() && e.state != shard.StateRollingBack:
		x.Reason = DoubtOpenEffect
	}
	if e.x != nil {
		x.waits = e.x.Waits
	}
	if e.steps != nil {
		x.open = e.steps.open
	}
	delete(s.tasks, id)
	if x.Reason != "" || len(x.waits)+len(x.open) > 0 {
		x.Fleet, x.Capability = string(w.v.fleet), string(w.v.action)+":"+string(w.v.target)
		s.tasks[id] = x
	}
	return nil
}

// InDoubt returns one item for each task and reason. Ended effects come last, because they need no action.
func (s *Survey) InDoubt() (list []InDoubt) {
	slices.Sort(s.exist)
	check := func(x InDoubt, other shard.TaskID, reason string) {
		if _, found := slices.BinarySearch(s.exist, wire.HashBytes(0, other[:])); !found && !other.IsZero() {
			x.Reason, x.Missing = reason, other
			list = append(list, x)
		}
	}
	var ended []InDoubt
	for _, id := range slices.SortedFunc(maps.Keys(s.tasks), shard.TaskID.Compare) {
		x := s.tasks[id]
		switch x.Reason {
		case DoubtOpenEffect:
			list = append(list, x.InDoubt)
		case DoubtEndedEffect:
			ended = append(ended, x.InDoubt)
		}
		for _, o := range x.open {
			check(x.InDoubt, s.children[stepKey(id, o.seq)], DoubtLostChild)
		}
		for _, on := range x.waits {
			check(x.InDoubt, on, DoubtLostDependency)
		}
	}
	return append(list, ended...)
}
