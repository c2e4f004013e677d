package task

import (
	"cmp"
	"fmt"
	"math"

	"github.com/quorate/quorate/ledger/shard"
)

// StepSummary describes a task's steps.
type StepSummary struct {
	Seq       uint32 // highest Step.Seq assigned; 0: the task never had a step
	Count     uint32
	Need      uint32 // how many awaited steps must still finish; 0: the task is not suspended
	Rewinds   uint32 // how often a retry has deleted the steps from a given one on
	Bytes     int64  // size of the values, errors and questions
	FileBytes int64
	DueMillis int64 // earliest due time of an open step; 0: none
	Owned     bool  // a step of the task's parent created it
	// Path is set if Owned. It identifies the task by its topmost ancestor and the names of the steps that lead to it, so it
	// is the same for the task that replaces this one after a retry of an ancestor.
	Path [16]byte

	Unread uint32 // signals that no handler has received
	StepHistory
	Recovery
	Run KeyedRun
}

func (x *stepSet) summary() StepSummary {
	if x == nil {
		return StepSummary{}
	}
	s := StepSummary{Seq: x.seq, Count: x.count, Need: x.need, Rewinds: x.rewinds, Bytes: x.bytes, FileBytes: x.fileBytes, DueMillis: x.due, Owned: x.path != nil}
	s.Unread, s.StepHistory = x.unread, x.past()
	if x.recovery != nil {
		s.Recovery = *x.recovery
	}
	if x.run != nil {
		s.Run = *x.run
	}
	if s.Owned {
		s.Path = *x.path
	}
	return s
}

// StepQuery selects steps of one task.
type StepQuery struct {
	ID       shard.TaskID
	After    uint32   // only steps with a higher Seq
	Names    []string // if set, these steps in this order; missing ones are omitted
	Awaited  bool     // only the steps that the suspended task waits for
	Children bool     // only the child steps, including the retired ones
}

// StepPage is one page of a task's steps.
type StepPage struct {
	StepSummary
	Fleet  string
	State  shard.State // the task's; 0: it does not exist
	Erased bool
	Steps  []Step
	Next   uint32 // the value of After for the next page

	Requests []string // see [RecordRequests]; only in a plain listing
}

// A page of steps ends at one of these limits, which bound how long the read blocks Apply.
const (
	stepPageReads = 512
	stepPageBytes = 1 << 20
)

// Steps returns a page of steps, ordered by Seq unless the query has names. Large values are missing until
// [Step.Load] is called, which a caller that holds a lock does after releasing it.
func (t *Tasks) Steps(q StepQuery) (p StepPage, err error) {
	e, err := t.peekEntry(q.ID)
	if e == nil || err != nil {
		return p, wrapCold(t.shard, err)
	}
	p = StepPage{StepSummary: e.steps.summary(), Fleet: e.class.fleet, State: e.state, Erased: e.ended == endErased, Next: q.After}
	size := 0
	add := func(s *Step, failure error) {
		if err = failure; s != nil {
			if s.Kind == StepUndo { // its value is a command
				s.Value, s.stored = nil, stepPayload{}
			}
			t.stepRows.attach(e.id, s)
			p.Steps, size = append(p.Steps, *s), size+int(s.size())
		}
	}
	switch {
	case e.steps == nil:
	case len(q.Names) > 0:
		for k := 0; k < len(q.Names) && err == nil; k++ {
			add(t.stepRows.byIndex(e, indexName, q.Names[k]))
		}
	case q.Awaited:
		for k := 0; k < len(e.steps.open) && len(p.Steps) < stepPageReads && err == nil; k++ {
			if o := &e.steps.open[k]; o.awaited {
				add(t.stepRows.at(e, o.seq))
			}
		}
	default:
		after, reads := max(q.After, p.base), uint32(cmp.Or(t.low.stepPageReads, stepPageReads))
		for p.Next = after; p.Next < p.Seq && p.Next-after < reads && size < stepPageBytes && err == nil; p.Next++ {
			s, failure := t.stepRows.at(e, p.Next+1)
			if s == nil || q.Children && s.hasChild() || !q.Children && !s.hidden() {
				add(s, failure)
			} else if !q.Children && s.recordsRequests() {
				p.Requests = append(p.Requests, s.requests()...)
				size += len(s.Value)
			}
		}
	}
	return p, wrapCold(t.shard, err)
}

// stepSource holds what a [Step] needs to read its payloads without the shard's lock.
type stepSource struct {
	cold     shard.Cold
	task     shard.TaskID
	inMemory map[slot][]byte // the payloads that the checkpoint may not have yet
}

func (from *stepSource) read(p *stepPayload) ([]byte, error) {
	if b := from.inMemory[p.slot]; b != nil {
		return b, nil
	}
	b, err := p.ref.fetch(from.cold, from.task, p.slot)
	if err != nil {
		return nil, fmt.Errorf("ledger: task %s: reading a step's payload: %w", from.task, err)
	}
	return b, nil
}

// Load reads a large value. It needs no lock. The error wraps [ErrPayloadGone] if the step was erased or deleted
// after it was read.
func (s *Step) Load() (err error) {
	if s.stored.ref.size > 0 && s.Value == nil {
		s.Value, err = s.source.read(&s.stored)
	}
	return err
}

// Parts returns the number of a file's parts. Each has [FilePartBytes], except the last.
func (s *Step) Parts() int { return len(s.parts) }

// Upload returns the [FilePart].Upload that stored a file's parts.
func (s *Step) Upload() uint64 { return s.upload }

// Part reads one part of a file, like [Step.Load].
func (s *Step) Part(index int) ([]byte, error) { return s.source.read(&s.parts[index]) }

// Question is an open question of an unfinished task.
type Question struct {
	Task                  shard.TaskID
	Fleet, Action, Target string
	Step
}

// Questions lists the open questions of a fleet, or of all fleets if it is empty. It starts after the question with
// the given task and Seq, and examines a bounded number of tasks. If more is true, call it again with next and nextSeq.
func (t *Tasks) Questions(fleet string, after shard.TaskID, afterSeq uint32) (list []Question, next shard.TaskID, nextSeq uint32, more bool, err error) {
	visit := func(e *entry, from uint32) (full bool) {
		if e == nil || e.steps == nil || e.state.Terminal() || e.undoing() || fleet != "" && e.class.fleet != fleet {
			return false
		}
		for _, o := range e.steps.open {
			if o.kind != StepQuestion || o.seq <= from {
				continue
			}
			var s *Step
			if s, err = t.stepRows.at(e, o.seq); err != nil {
				return true
			}
			list, next, nextSeq = append(list, Question{e.id, e.class.fleet, e.class.action, e.class.target, *s}), e.id, o.seq
			if len(list) == stepPageReads/8 {
				return true
			}
		}
		return false
	}
	read := func(id shard.TaskID, from uint32) (full bool) {
		var e *entry
		e, err = t.peekEntry(id)
		return err != nil || visit(e, from)
	}
	if !after.IsZero() && afterSeq != math.MaxUint32 && read(after, afterSeq) {
		return list, next, nextSeq, true, wrapCold(t.shard, err)
	}
	after, remain := t.summaries.skipToQuestions(after)
	if !remain {
		return list, next, nextSeq, false, nil
	}
	seen := 0
	for x := range t.indexedAfter(after) {
		onDisk := x.stub != nil && x.stub.has(traitQuestion) && (fleet == "" || fleet == x.stub.shared.Fleet)
		if seen == scanTasks || visit(x.entry, 0) || onDisk && read(x.id, 0) {
			return list, next, nextSeq, true, wrapCold(t.shard, err)
		}
		next, nextSeq = x.id, math.MaxUint32
		seen++
	}
	return list, next, nextSeq, false, nil
}

// EndedBy reports whether the given lease was the task's last one and its holder gave it back, as by a [Suspend].
func (t *Tasks) EndedBy(c *Claim) bool {
	e := t.peekIndexed(&c.ID)
	return e != nil && e.ended == endReleased && e.epoch == c.Epoch && e.agent == c.Agent
}

// AwaitedCall is a call, or a whole map, that a suspended task waits for.
type AwaitedCall struct {
	First    uint32         `json:"first"`              // the change that opened the earliest of its awaited steps
	Children []shard.TaskID `json:"children,omitempty"` // attached and unfinished
}

// AwaitedCalls returns everything that a suspended task waits for, including its timers, signals and questions.
func (t *Tasks) AwaitedCalls(id shard.TaskID) (calls []AwaitedCall, err error) {
	e, err := t.peekEntry(id)
	if e == nil || err != nil || !e.suspended() {
		return nil, wrapCold(t.shard, err)
	}
	places := map[string]int{}
	for _, o := range e.steps.open {
		if !o.awaited {
			continue
		}
		s, err := t.stepRows.at(e, o.seq)
		if s == nil || err != nil {
			return nil, wrapCold(t.shard, err)
		}
		k, known := places[mapOf(s.Name)]
		if !known {
			k = len(calls)
			places[mapOf(s.Name)] = k
			calls = append(calls, AwaitedCall{First: s.First})
		}
		calls[k].First = min(calls[k].First, s.First)
		if s.Kind == StepChild && !s.Detached && !s.Child.IsZero() {
			calls[k].Children = append(calls[k].Children, s.Child)
		}
	}
	return calls, nil
}
