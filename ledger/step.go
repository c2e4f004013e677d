package ledger

import "fmt"

// A task's steps are named results that are written once. They exist since format 3.
//
//	step_commands.go  the commands
//	step_set.go       the summary in the task's row, and the steps' own rows
//	step_apply.go     values, timers, signals, answers and suspension
//	step_children.go  child tasks, which may be in other shards
//	step_files.go     files
//	step_delete.go    retry, erase and eviction
//	step_usage.go     each fleet's total size
//	step_read.go      queries

// Limits of a task's steps. They are part of format 3.
const (
	MaxTaskSteps      = 10_000
	MaxStepValueBytes = 1 << 20
	MaxTaskStepBytes  = 64 << 20 // values, errors and questions of one task
	MaxUnreadSignals  = 256
	MaxQuestionBytes  = 64 << 10
	FilePartBytes     = 256 << 10 // size of every part of a file but the last
	MaxFileBytes      = 64 << 20
	MaxTaskFileBytes  = 1 << 30
)

// StepKind tells what finishes a step. The values are part of the encoding.
type StepKind uint8

// The kinds.
const (
	StepValue    StepKind = iota + 1 // the task's holder
	StepChild                        // the end of another task
	StepSleep                        // its due time
	StepSignal                       // a [Signal], or its due time
	StepQuestion                     // an [AnswerStep], or its due time
	StepFile                         // the last [FilePart]
	stepKindEnd
)

var stepKindNames = []string{"", "value", "child", "sleep", "signal", "question", "file"}

func (k StepKind) String() string { return word(stepKindNames, uint8(k)) }

// StepState is the state of a step. The values are part of the encoding.
type StepState uint8

// The states.
const (
	StepOpen StepState = iota + 1
	StepDone
	StepFailed
	stepStateEnd
)

var stepStateNames = []string{"", "open", "done", "failed"}

func (s StepState) String() string { return word(stepStateNames, uint8(s)) }

// StepTimedOut is the [Step].Code of a signal or question whose due time has passed.
const StepTimedOut = "timed_out"

// Step is a snapshot of one step. Callers must not modify its slices.
type Step struct {
	Seq         uint32 // number of its latest change within the task
	First       uint32 // number of the change that created it
	Name        string
	Kind        StepKind
	State       StepState
	Value       []byte // JSON; see [Step.Load]
	Error, Code string // why it failed, as text and as a stable name
	Question    []byte // as the proposer encoded it
	Child       TaskID // zero until the child's shard has reported it
	Fingerprint string
	By          string // the agent, sender or person that finished it
	DueMillis   int64  // 0: none
	OpenMillis  int64
	Millis      int64 // time of its latest change
	Unread      bool  // a signal that the holder has not waited for
	Streamed    bool
	Detached    bool // the child outlives its parent
	Effect      bool // the child is exactly_once
	Awaited     bool // the task is suspended on this open step; not stored in the step's row

	request [32]byte      // identifies the child's request
	key     string        // a signal's idempotency key
	upload  uint64        // the upload that the parts belong to
	stored  stepPayload   // a large value
	parts   []stepPayload // a file's content
	source  *stepSource   // set by the read methods if there are payloads
}

// stepPayload locates a value or a file part in the payload store.
type stepPayload struct {
	ref  payloadRef
	slot slot
}

func (p *stepPayload) append(dst []byte) []byte {
	return appendUint(p.ref.append(dst), uint64(p.slot))
}

func (p *stepPayload) read(r *reader) {
	p.ref.read(r)
	p.slot = slot(r.uint32())
}

// ValueBytes returns the size of the step's value, which need not be loaded.
func (s *Step) ValueBytes() int { return max(len(s.Value), int(s.stored.ref.size)) }

// size returns the bytes that count towards MaxTaskStepBytes.
func (s *Step) size() int64 { return int64(s.ValueBytes() + len(s.Error) + len(s.Question)) }

// FileBytes returns the size of a file's stored parts.
func (s *Step) FileBytes() (n int64) {
	for i := range s.parts {
		n += int64(s.parts[i].ref.size)
	}
	return n
}

const (
	stepUnread = 1 << iota
	stepStreamed
	stepDetached
	stepEffect
	stepFlagsEnd
)

func packFlags(on ...bool) (flags uint8) {
	for i, set := range on {
		if set {
			flags |= 1 << i
		}
	}
	return flags
}

// appendRow appends: kind u8, state u8, flags u8, first, name, by, the times opened, changed and due, error,
// code, value, and the value's payload. A child continues with its ID, request hash and fingerprint, a signal
// with its key, a question with its content, and a file with its upload and parts.
func (s *Step) appendRow(dst []byte) []byte {
	dst = append(dst, uint8(s.Kind), uint8(s.State), packFlags(s.Unread, s.Streamed, s.Detached, s.Effect))
	dst = appendString(appendString(appendUint(dst, uint64(s.First)), s.Name), s.By)
	dst = appendInt(appendInt(appendInt(dst, s.OpenMillis), s.Millis), s.DueMillis)
	dst = s.stored.append(appendBytes(appendString(appendString(dst, s.Error), s.Code), s.Value))
	switch s.Kind {
	case StepChild:
		dst = appendString(append(append(dst, s.Child[:]...), s.request[:]...), s.Fingerprint)
	case StepSignal:
		dst = appendString(dst, s.key)
	case StepQuestion:
		dst = appendBytes(dst, s.Question)
	case StepFile:
		dst = appendUint(appendUint(dst, s.upload), uint64(len(s.parts)))
		for i := range s.parts {
			dst = s.parts[i].append(dst)
		}
	}
	return dst
}

// decodeStep decodes a step's row. The result aliases b.
func decodeStep(seq uint32, b []byte) (*Step, error) {
	r := reader{b: b, alias: true}
	s := &Step{Seq: seq, Kind: StepKind(r.u8()), State: StepState(r.u8())}
	flags := r.u8()
	if s.Kind == 0 || s.Kind >= stepKindEnd || s.State == 0 || s.State >= stepStateEnd || flags >= stepFlagsEnd {
		r.fail("unknown kind, state or flags of a step")
	}
	s.Unread, s.Streamed, s.Detached, s.Effect = flags&stepUnread != 0, flags&stepStreamed != 0, flags&stepDetached != 0, flags&stepEffect != 0
	s.First, s.Name, s.By = r.uint32(), r.text(), r.text()
	s.OpenMillis, s.Millis, s.DueMillis = r.int(), r.int(), r.int()
	s.Error, s.Code, s.Value = r.text(), r.text(), r.bytes()
	s.stored.read(&r)
	switch s.Kind {
	case StepChild:
		r.fixed(s.Child[:])
		r.fixed(s.request[:])
		s.Fingerprint = r.text()
	case StepSignal:
		s.key = r.text()
	case StepQuestion:
		s.Question = r.bytes()
	case StepFile:
		s.upload = r.uint()
		if n := r.count(2); n > 0 {
			s.parts = make([]stepPayload, n)
		}
		for i := range s.parts {
			s.parts[i].read(&r)
		}
	}
	if err := r.end(); err != nil {
		return nil, fmt.Errorf("step %d: %w", seq, err)
	}
	return s, nil
}
