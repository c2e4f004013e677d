package task

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/internal/enum"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A task's steps are named results that are written once. They exist since format 3.
//
//	step.go           the summary in the task's row, the steps' own rows, erasure and eviction
//	step_commands.go  the commands of holders and senders
//	step_apply.go     values, timers, signals, answers and suspension
//	step_children.go  child tasks, which may be in other shards
//	step_files.go     files
//	step_history.go   unreached children, withdrawn waits and code versions
//	step_rewind.go    retries
//	step_recovery.go  uncaught errors
//	step_undo.go      undo steps
//	step_callers.go   children that several tasks share
//	step_continue.go  continuation with a new input
//	step_fork.go      copies
//	step_publish.go   published values
//	step_requests.go  the submissions and signals of a handler
//	step_callback.go  secret URLs that send signals
//	step_revision.go  the revision of a run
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
	StepUndo                         // the task's holder; since format 5
	stepKindEnd
)

var stepKindNames = []string{"", "value", "child", "sleep", "signal", "question", "file", "undo"}

func (k StepKind) String() string { return enum.Name(stepKindNames, uint8(k)) }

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

func (s StepState) String() string { return enum.Name(stepStateNames, uint8(s)) }

// StepTimedOut is the [Step].Code of a signal or question whose due time has passed.
const StepTimedOut = "timed_out"

// Step is a snapshot of one step. Callers must not modify its slices.
type Step struct {
	Seq         uint32 // number of its latest change within the task
	First       uint32 // number of the change that created it
	Name        string
	Kind        StepKind
	State       StepState
	Value       []byte       // JSON; see [Step.Load]
	Error, Code string       // why it failed, as text and as a stable name
	Question    []byte       // as the proposer encoded it
	Child       shard.TaskID // zero until the child's shard has reported it
	Fingerprint string
	By          string // the agent, sender or person that finished it
	DueMillis   int64  // 0: none
	OpenMillis  int64
	Millis      int64 // time of its latest change
	Unread      bool  // a signal that the holder has not waited for
	Streamed    bool
	Detached    bool // the child outlives its parent, or the undo step belongs to the original of this fork
	Effect      bool // the child is exactly_once
	Awaited     bool // the task is suspended on this open step; not stored in the step's row

	// Since format 4; see step_history.go.
	Scope      string // identifies the enclosing calls
	Unreached  bool
	Rewound    bool // it is unreached because of a retry
	Mismatched bool

	// Since format 5.
	Retryable bool // see [NewStep]
	Undone    bool // a rollback has reached the step
	Resume    bool // the call that reaches this rewound child retries it
	Restart   bool // a person has asked for a new run of this rewound child

	Tries uint32 // see [NewStep]

	Outage bool // see [NewStep]; a child can be resumed. Since format 6

	cause cause.Code // of a failed child; since format 7

	publishes   bool   // see NewStep.Publish; set since format 6
	handled     bool   // a run has gone past this failure, and a rewind has kept it
	undoable    bool   // the child has completed with undo steps
	childRound  uint32 // see UndoChild.Round
	unbound     bool   // see RetryPlan.Unbound
	reached     uint32 // see order
	unreachedAt uint32
	request     [32]byte      // identifies the child's request
	key         string        // a signal's idempotency key
	upload      uint64        // the upload that the parts belong to
	stored      stepPayload   // a large value
	parts       []stepPayload // a file's content
	source      *stepSource   // set by the read methods if there are payloads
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
	stepUnreached
	stepRewound
	stepMismatched
	stepIdentified
)

func packFlags(on ...bool) (flags uint8) {
	for i, set := range on {
		if set {
			flags |= 1 << i
		}
	}
	return flags
}

// stepStateBits is the width of a step's state. The flags of format 5 share its byte.
const stepStateBits = 2

// stepKindBits is the width of a step's kind. The flags Outage, publishes and handled share its byte.
const stepKindBits = 5

// backoff reports whether the step is the wait between two tries of the function around it.
func (s *Step) backoff() bool { return s.Kind == StepSleep && s.Retryable }

// appendRow appends: kind u8, state u8, flags u8, first, name, by, the times opened, changed and due, error,
// code, value, and the value's payload. A child continues with its ID, request hash and fingerprint, a signal
// with its key, a question with its content, and a file with its upload and parts. If flagged, the fingerprint, scope, reached and unreachedAt follow.
// A value ends with its tries, and a child with its cause, if it has any.
func (s *Step) appendRow(dst []byte) []byte {
	identified := s.reached != 0 || s.unreachedAt != 0 || hasIdentity(s.Kind, s.Fingerprint, s.Scope)
	state := uint8(s.State) | packFlags(s.Retryable, s.Undone, s.Resume, s.Restart, s.undoable, s.unbound)<<stepStateBits
	kind := uint8(s.Kind) | packFlags(s.Outage, s.publishes, s.handled)<<stepKindBits
	dst = append(dst, kind, state, packFlags(s.Unread, s.Streamed, s.Detached, s.Effect, s.Unreached, s.Rewound, s.Mismatched, identified))
	dst = wire.AppendString(wire.AppendString(wire.AppendUint(dst, uint64(s.First)), s.Name), s.By)
	dst = wire.AppendInt(wire.AppendInt(wire.AppendInt(dst, s.OpenMillis), s.Millis), s.DueMillis)
	dst = s.stored.append(wire.AppendBytes(wire.AppendString(wire.AppendString(dst, s.Error), s.Code), s.Value))
	switch s.Kind {
	case StepChild:
		dst = wire.AppendString(append(append(dst, s.Child[:]...), s.request[:]...), s.Fingerprint)
		if s.undoable || s.Undone {
			dst = wire.AppendUint(dst, uint64(s.childRound))
		}
	case StepUndo:
		dst = append(dst, s.Child[:]...)
	case StepSignal:
		dst = wire.AppendString(dst, s.key)
	case StepQuestion:
		dst = wire.AppendBytes(dst, s.Question)
	case StepFile:
		dst = wire.AppendUint(wire.AppendUint(dst, s.upload), uint64(len(s.parts)))
		for i := range s.parts {
			dst = s.parts[i].append(dst)
		}
	}
	if identified {
		dst = wire.AppendUint(wire.AppendString(wire.AppendString(dst, s.Fingerprint), s.Scope), uint64(s.reached))
		dst = wire.AppendUint(dst, uint64(s.unreachedAt))
	}
	if s.Tries != 0 {
		dst = wire.AppendUint(dst, uint64(s.Tries))
	}
	if s.Kind == StepChild && s.cause != cause.None {
		dst = append(dst, uint8(s.cause))
	}
	return dst
}

// hasIdentity reports whether a step has a fingerprint or scope that format 3 cannot store.
func hasIdentity(k StepKind, fingerprint, scope string) bool {
	return scope != "" || fingerprint != "" && k != StepChild
}

// decodeStep decodes a step's row. The result aliases b.
func decodeStep(seq uint32, b []byte) (*Step, error) {
	r := wire.Reader{Data: b, Alias: true}
	s := &Step{Seq: seq, Kind: StepKind(r.U8()), State: StepState(r.U8())}
	for k, flag := range [...]*bool{&s.Retryable, &s.Undone, &s.Resume, &s.Restart, &s.undoable, &s.unbound} {
		*flag = s.State>>(stepStateBits+k)&1 != 0
	}
	s.State &= 1<<stepStateBits - 1
	for k, flag := range [...]*bool{&s.Outage, &s.publishes, &s.handled} {
		*flag = s.Kind>>(stepKindBits+k)&1 != 0
	}
	s.Kind &= 1<<stepKindBits - 1
	flags := r.U8()
	if s.Kind == 0 || s.Kind >= stepKindEnd || s.State == 0 || s.State >= stepStateEnd {
		r.Fail("unknown kind or state of a step")
	}
	s.Unreached, s.Rewound, s.Mismatched = flags&stepUnreached != 0, flags&stepRewound != 0, flags&stepMismatched != 0
	s.Unread, s.Streamed, s.Detached, s.Effect = flags&stepUnread != 0, flags&stepStreamed != 0, flags&stepDetached != 0, flags&stepEffect != 0
	s.First, s.Name, s.By = r.Uint32(), r.Text(), r.Text()
	s.OpenMillis, s.Millis, s.DueMillis = r.Int(), r.Int(), r.Int()
	s.Error, s.Code, s.Value = r.Text(), r.Text(), r.Bytes()
	s.stored.read(&r)
	switch s.Kind {
	case StepChild:
		r.Fixed(s.Child[:])
		r.Fixed(s.request[:])
		s.Fingerprint = r.Text()
		if s.undoable || s.Undone {
			s.childRound = r.Uint32()
		}
	case StepUndo:
		r.Fixed(s.Child[:])
	case StepSignal:
		s.key = r.Text()
	case StepQuestion:
		s.Question = r.Bytes()
	case StepFile:
		s.upload = r.Uint()
		if n := r.Count(2); n > 0 {
			s.parts = make([]stepPayload, n)
		}
		for i := range s.parts {
			s.parts[i].read(&r)
		}
	}
	if flags&stepIdentified != 0 {
		s.Fingerprint, s.Scope, s.reached, s.unreachedAt = r.Text(), r.Text(), r.Uint32(), r.Uint32()
	}
	if s.Kind == StepValue && r.At < len(b) {
		s.Tries = r.Uint32()
	}
	if s.Kind == StepChild && r.At < len(b) {
		s.cause = readCause(&r)
	}
	if err := r.End(); err != nil {
		return nil, fmt.Errorf("step %d: %w", seq, err)
	}
	return s, nil
}

// stepSet summarizes a task's steps and lists the parents that wait for it. It is stored in the task's row.
type stepSet struct {
	seq       uint32 // highest Step.Seq assigned
	count     uint32
	unread    uint32 // signals that the holder has not waited for
	slots     uint32 // payload slots assigned
	rewinds   uint32 // retries from a step
	need      uint32 // awaited steps that must still finish; 0: the task is not suspended
	forgiven  uint32 // attempts that ended before the latest progress
	restored  bool   // see Spawn.Restored
	bytes     int64  // see Step.size
	fileBytes int64
	epoch     uint64    // highest epoch that wrote a step
	sum       uint64    // hash of all row changes
	path      *[16]byte // see StepSummary.Path; set if a parent's step created this task
	trimmed   *[32]byte // set by Trim, even if the task has no steps; see Task.Trimmed
	open      []openStep
	parents   []parentStep
	earliest  int64          // see Tasks.earliest
	lost      []string       // steps that childLost deleted or repeatCall closed, and that the holder may still take for open
	history   *StepHistory   // nil if it is zero
	recovery  *Recovery      // may be nil if it is zero
	run       *KeyedRun      // nil unless the task is a run of a key, or a fork of one
	retries   []RetryRequest // oldest first; since format 8

	// These fields are derived.
	due    int64     // earliest due time among the open steps; 0: none
	filter [2]uint64 // Bloom filter over the index entries, which saves most checkpoint reads of a short task
}

// openStep is the part of an open step that stays in memory.
type openStep struct {
	due     int64 // overrides the row's due time
	seq     uint32
	kind    StepKind
	awaited bool
	dueBasis
}

// dueBasis records how a step's due time was computed.
type dueBasis struct {
	relative    bool // it is the end of a duration, so a clock step may postpone it
	clockBehind bool // the clock was known to be wrong, so the next clock step does postpone it
}

// parentStep is a step of another task that waits for this one.
type parentStep struct {
	StepRef
	released bool
	detached bool // since format 5
}

// hasSteps reports whether the task has, or has had, a step.
func (e *entry) hasSteps() bool { return e.steps != nil && e.steps.seq > 0 }

// suspended reports whether the task waits for its steps.
func (e *entry) suspended() bool { return e.steps != nil && e.steps.need > 0 }

func (e *entry) stepSet() *stepSet {
	if e.steps == nil {
		e.steps = new(stepSet)
	}
	return e.steps
}

func (x *stepSet) findOpen(seq uint32) *openStep {
	if k, ok := slices.BinarySearchFunc(x.open, seq, compareOpen); ok {
		return &x.open[k]
	}
	return nil
}

func compareOpen(o openStep, seq uint32) int { return cmp.Compare(o.seq, seq) }

// addOpen adds a step whose seq is the highest.
func (x *stepSet) addOpen(o openStep) {
	x.open, x.due = append(x.open, o), earlier(x.due, o.due)
}

// removeOpen removes and returns an open step, or returns the zero value.
func (x *stepSet) removeOpen(seq uint32) (o openStep) {
	k, ok := slices.BinarySearchFunc(x.open, seq, compareOpen)
	if !ok {
		return o
	}
	if o = x.open[k]; k == 0 { // steps mostly finish in order
		x.open = x.open[1:]
	} else {
		x.open = slices.Delete(x.open, k, k+1)
	}
	if len(x.open) == 0 {
		x.open = nil
	}
	if o.due != 0 && o.due == x.due {
		x.updateDue()
	}
	return o
}

// setDue changes the due time of an open step.
func (x *stepSet) setDue(seq uint32, due int64, basis dueBasis) {
	o := x.findOpen(seq)
	o.due, o.dueBasis = due, basis
	x.updateDue()
}

func (x *stepSet) updateDue() {
	x.due = 0
	for i := range x.open {
		x.due = earlier(x.due, x.open[i].due)
	}
}

// earlier returns the earlier of two times, where 0 means never.
func earlier(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// stopWaiting ends the task's suspension.
func (x *stepSet) stopWaiting() {
	x.need = 0
	for i := range x.open {
		x.open[i].awaited = false
	}
}

func (x *stepSet) hash(h uint64) uint64 {
	h = wire.Mix(h^x.sum, uint64(x.seq)<<32|uint64(x.need))
	return wire.Mix(h^uint64(x.due), uint64(len(x.open))<<32|uint64(len(x.parents)))
}

func (x *stepSet) rowSize() int {
	n := 156 + 17*len(x.open) + 29*len(x.retries)
	if x.history != nil {
		n += 92 + len(x.history.Versions)
	}
	if x.recovery != nil {
		n += x.recovery.rowSize()
	}
	if x.run != nil {
		n += 64 + len(x.run.Key)
	}
	for _, name := range x.lost {
		n += 5 + len(name)
	}
	for i := range x.parents {
		n += 25 + len(x.parents[i].Name)
	}
	return n
}

// append appends: seq, count, unread, slots, need, rewinds, forgiven, flags u8, bytes, file bytes, epoch, sum, the open steps (count,
// then seq, kind u8, flags u8 and due time each), the parents (count, then a StepRef and a flag each) and the path, if flagged.
// A third flag, since format 4, adds earliest and lost, a fourth the fingerprint of a trimmed task, a fifth the history, a sixth the recovery state,
// a seventh the KeyedRun and an eighth the retry requests.
func (x *stepSet) append(dst []byte) []byte {
	for _, n := range [...]uint32{x.seq, x.count, x.unread, x.slots, x.need, x.rewinds, x.forgiven} {
		dst = wire.AppendUint(dst, uint64(n))
	}
	afterLoss := x.earliest != 0 || len(x.lost) > 0
	dst = wire.AppendInt(wire.AppendInt(append(dst, packFlags(x.path != nil, x.restored, afterLoss, x.trimmed != nil, x.history != nil, x.recovery != nil, x.run != nil, len(x.retries) > 0)), x.bytes), x.fileBytes)
	dst = wire.AppendUint(wire.AppendUint(wire.AppendUint(dst, x.epoch), x.sum), uint64(len(x.open)))
	for _, o := range x.open {
		dst = wire.AppendInt(append(wire.AppendUint(dst, uint64(o.seq)), uint8(o.kind), packFlags(o.awaited, o.relative, o.clockBehind)), o.due)
	}
	dst = wire.AppendUint(dst, uint64(len(x.parents)))
	for i := range x.parents {
		dst = append(x.parents[i].StepRef.append(dst), packFlags(x.parents[i].released, x.parents[i].detached))
	}
	if x.path != nil {
		dst = append(dst, x.path[:]...)
	}
	if afterLoss {
		dst = wire.AppendStrings(wire.AppendInt(dst, x.earliest), x.lost)
	}
	if x.trimmed != nil {
		dst = append(dst, x.trimmed[:]...)
	}
	if x.history != nil {
		dst = x.history.append(dst)
	}
	if x.recovery != nil {
		dst = x.recovery.append(dst)
	}
	if x.run != nil {
		dst = x.run.append(dst)
	}
	if len(x.retries) > 0 {
		dst = appendRetryRequests(dst, x.retries)
	}
	return dst
}

func readStepSet(r *wire.Reader) *stepSet {
	x := &stepSet{seq: r.Uint32(), count: r.Uint32(), unread: r.Uint32(), slots: r.Uint32(), need: r.Uint32(), rewinds: r.Uint32(), forgiven: r.Uint32()}
	flags := r.U8()
	owned, restored, afterLoss, trimmed := flags&1 != 0, flags&2 != 0, flags&4 != 0, flags&8 != 0
	x.bytes, x.fileBytes, x.epoch, x.sum = r.Int(), r.Int(), r.Uint(), r.Uint()
	for range r.Count(4) {
		o := openStep{seq: r.Uint32(), kind: StepKind(r.U8())}
		flags := r.U8()
		if flags >= 1<<3 {
			r.Fail("unknown flags of an open step")
		}
		o.awaited, o.relative, o.clockBehind = flags&1 != 0, flags&2 != 0, flags&4 != 0
		o.due = r.Int()
		x.addOpen(o)
	}
	for range r.Count(len(shard.TaskID{})) {
		var p parentStep
		p.StepRef.read(r)
		flags := r.U8()
		if flags >= 1<<2 {
			r.Fail("unknown flags of a parent")
		}
		p.released, p.detached = flags&1 != 0, flags&2 != 0
		x.parents = append(x.parents, p)
	}
	if x.restored = restored; owned {
		x.path = new([16]byte)
		r.Fixed(x.path[:])
	}
	if afterLoss {
		x.earliest, x.lost = r.Int(), wire.ReadStrings(r)
	}
	if trimmed {
		x.trimmed = new([32]byte)
		r.Fixed(x.trimmed[:])
	}
	if flags&16 != 0 {
		x.history = readStepHistory(r)
	}
	if flags&32 != 0 {
		x.recovery = readRecovery(r)
	}
	if flags&64 != 0 {
		x.run = readKeyedRun(r)
	}
	if flags&128 != 0 {
		x.retries = readRetryRequests(r)
	}
	if x.seq > 0 {
		x.filter = [2]uint64{1<<64 - 1, 1<<64 - 1}
	}
	return x
}

// writeStep stores a step under its current Seq. The task must be in memory.
func (t *Tasks) writeStep(i uint32, e *entry, s *Step) {
	t.row = s.appendRow(t.row[:0])
	e.steps.sum = wire.HashBytes(wire.Mix(e.steps.sum, uint64(s.Seq)), t.row)
	t.store.put(stepKey(e.id, s.Seq), wire.Clone(t.row))
	t.touch(i, e)
	t.noteStepChange(e.id)
}

// publishStep stores a new or changed step under the task's next Seq, so that readers that follow the task see it.
func (t *Tasks) publishStep(i uint32, e *entry, s *Step) {
	x := e.stepSet()
	x.seq++
	if s.Seq == 0 {
		if !s.hidden() {
			x.count++
		}
		s.First = x.seq
	} else {
		t.store.put(stepKey(e.id, s.Seq), nil)
	}
	s.Seq, s.Millis, e.updated = x.seq, t.now, t.now
	t.stepRows.writeIndex(e, indexName, s.Name, s.Seq)
	t.writeStep(i, e, s)
}

// storePayload adds a value or a file part of a task to the payload store.
func (t *Tasks) storePayload(e *entry, b []byte) stepPayload {
	x := e.stepSet()
	p := stepPayload{payloadRef{seq: t.journal.Head.Seq, size: uint32(len(b)), sum: checksum(b)}, taskSlots + slot(x.slots)}
	x.slots++
	t.store.payloads.put(e.id, p.slot, &p.ref, t.pack.keep(b))
	return p
}

// noteStepChange adds a task to [Tasks.StepChanges].
func (t *Tasks) noteStepChange(id shard.TaskID) {
	if t.stepChangesAt != t.index {
		t.stepChanges, t.stepChangesAt = t.stepChanges[:0], t.index
	}
	if n := len(t.stepChanges); n == 0 || t.stepChanges[n-1] != id {
		t.stepChanges = append(t.stepChanges, id)
	}
}

// StepChanges returns the tasks whose steps changed in the latest log entry, possibly with duplicates. Such a
// change causes no [Event] unless the task's state changes too. The result is valid until the next Apply.
func (t *Tasks) StepChanges() []shard.TaskID {
	if t.stepChangesAt != t.index {
		return nil
	}
	return t.stepChanges
}

// clearStep removes the value, error, question and file content from s, and passes each stored payload to note.
func (t *Tasks) clearStep(e *entry, s *Step, note func(shard.TaskID, slot, *payloadRef)) {
	t.countStepBytes(e, -s.size(), 0)
	if p := &s.stored; p.ref.size > 0 {
		note(e.id, p.slot, &p.ref)
		t.store.payloads.delete(e.id, p.slot, &p.ref)
	}
	t.dropParts(e, s, note)
	s.Value, s.stored, s.Error, s.Question = nil, stepPayload{}, "", nil
	s.handled = false
}

// deleteStep deletes a step with its payloads and index entries.
func (t *Tasks) deleteStep(e *entry, s *Step) {
	t.store.payloads.freedBytes += int64(len(s.Value) + len(s.Name) + deletedRowBytes)
	t.clearStep(e, s, t.store.payloads.noteEvicted)
	t.unlinkStep(e, s)
}

// unlinkStep deletes a step's row and index entries.
func (t *Tasks) unlinkStep(e *entry, s *Step) {
	x := e.steps
	t.store.put(stepKey(e.id, s.Seq), nil)
	t.store.put(indexKey(e.id, indexName, s.Name), nil)
	if s.Kind == StepSignal {
		t.store.put(indexKey(e.id, indexSignals, s.signalName()), nil)
		t.store.put(indexKey(e.id, indexSignalKey, signalKey(s.signalName(), s.key)), nil)
	}
	if s.Kind == StepChild {
		t.forgetChild(e, s.Child)
	}
	x.removeOpen(s.Seq)
	if !s.hidden() {
		x.count--
	}
	if s.Mismatched {
		x.history.Mismatched--
	}
	if s.pendingUndo() {
		x.recovery.Undos--
	}
	x.sum = wire.Mix(x.sum, uint64(s.Seq))
}

// evictSteps deletes all steps of a task that is being evicted.
func (t *Tasks) evictSteps(e *entry) {
	if e.keyed() && e.ended != endPruned {
		t.evictReceipts(e.id)
	}
	t.stepRows.each(e, func(s *Step) { t.deleteStep(e, s) })
	t.forgetSignals(e)
	e.steps = nil
}

// eraseSteps clears the payloads of a task's steps. Their names, states and times remain.
func (t *Tasks) eraseSteps(i uint32, e *entry) {
	if e.steps != nil && e.steps.run != nil {
		t.eraseRun(e)
	}
	if e.trimmed() != nil {
		e.steps.trimmed = nil // a fingerprint can confirm a guess
	}
	if !e.hasSteps() {
		return
	}
	t.stepRows.each(e, func(s *Step) {
		t.clearStep(e, s, t.store.payloads.noteErased)
		if s.recordsRequests() { // its name is a digest of its content
			t.unlinkStep(e, s)
			return
		}
		if s.Kind == StepSignal {
			t.store.put(indexKey(e.id, indexSignalKey, signalKey(s.signalName(), s.key)), nil)
		}
		s.Fingerprint, s.Scope, s.request, s.key = "", "", [32]byte{}, ""
		t.writeStep(i, e, s)
	})
	t.forgetSignals(e)
}
