package task

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A task's steps outlive the code that saved them. Since format 4, the ledger records how a run has diverged from them:
//
//   - A child step is unreached if a retry has rewound it, or if the holder reports that its run did not come to it.
//   - A child step whose name is needed again is retired: it moves to a hidden name, so that its effects can be found.
//   - A claim, also under a hidden name, says which call has taken over such a child. See [ClaimChild].
//
// Hidden rows do not count as steps, and only a [StepQuery] for children or by name returns them.

// Since format 4.
const kindSaveStepsFormat4 wire.Kind = 59

// StepWithdrawn is the [Step].Code of a question that its handler no longer waits for.
const StepWithdrawn = "withdrawn"

const (
	hiddenPrefix    = "\x00"
	maxTaskVersions = 16
)

// StepHistory describes the retries, continuations and code versions of a task's steps.
type StepHistory struct {
	Rewrites        uint32 // increases whenever a child becomes unreached; 0: the task has no such child
	Mismatched      uint32 // number of mismatched steps
	Continuations   uint32
	ContinuedMillis int64
	Versions        string // one line each, oldest first
	ForkedFrom      shard.TaskID
	KeyPath         [16]byte // if set, it replaces the task's own path in [ChildPath]
	Revision        uint32   // see [SetRevision]

	authors       string // see Authors
	forks         string // the IDs of the copies that were made of this task
	base          uint32 // no step has this Seq or a lower one
	signalKeys    uint32 // how many keys rememberSignal has stored
	reachedMillis int64  // entry.earliest at the latest continuation
}

func (h *StepHistory) append(dst []byte) []byte {
	dst = wire.AppendUint(dst, uint64(h.Revision)<<32|uint64(h.Rewrites)) // the upper half is 0 before format 9
	for _, n := range [...]uint32{h.Mismatched, h.Continuations, h.base, h.signalKeys} {
		dst = wire.AppendUint(dst, uint64(n))
	}
	dst = wire.AppendString(wire.AppendInt(wire.AppendInt(dst, h.reachedMillis), h.ContinuedMillis), h.Versions)
	dst = wire.AppendString(wire.AppendString(dst, h.forks), h.authors)
	return append(append(dst, h.ForkedFrom[:]...), h.KeyPath[:]...)
}

func readStepHistory(r *wire.Reader) *StepHistory {
	first := r.Uint()
	h := &StepHistory{Revision: uint32(first >> 32), Rewrites: uint32(first), Mismatched: r.Uint32(), Continuations: r.Uint32(), base: r.Uint32(), signalKeys: r.Uint32(),
		reachedMillis: r.Int(), ContinuedMillis: r.Int(), Versions: strings.Clone(r.Text()), forks: strings.Clone(r.Text()),
		authors: strings.Clone(r.Text())}
	r.Fixed(h.ForkedFrom[:])
	r.Fixed(h.KeyPath[:])
	return h
}

// Version returns the latest code version, or "".
func (h StepHistory) Version() string { return h.Versions[strings.LastIndexByte(h.Versions, '\n')+1:] }

// past returns a copy of the history.
func (x *stepSet) past() StepHistory {
	if x == nil || x.history == nil {
		return StepHistory{}
	}
	return *x.history
}

// historyForUpdate returns the history, which it creates if necessary.
func (x *stepSet) historyForUpdate() *StepHistory {
	if x.history == nil {
		x.history = new(StepHistory)
	}
	return x.history
}

// StepNotes is what a holder reports about its run besides new steps. Names that do not apply are ignored.
type StepNotes struct {
	Version    string   // of the holder's code
	Unreached  []string // children
	Mismatched []string // steps whose outcome went to a call with other arguments
	Withdrawn  []string // signals and questions that the handler no longer waits for

	// Since format 5, and only in a [SaveSteps].
	Code     string   // see [Recovery]
	Uncaught []string // the failed steps that end the attempt, and the steps that ran beside them
}

// Empty reports whether the notes say nothing.
func (n *StepNotes) Empty() bool {
	return n.Version == "" && n.Code == "" && len(n.Uncaught)+len(n.Unreached)+len(n.Mismatched)+len(n.Withdrawn) == 0
}

func (n *StepNotes) append(dst []byte) []byte {
	return wire.AppendStrings(wire.AppendStrings(wire.AppendStrings(wire.AppendString(dst, n.Version), n.Unreached), n.Mismatched), n.Withdrawn)
}

func (n *StepNotes) read(r *wire.Reader) {
	n.Version, n.Unreached, n.Mismatched, n.Withdrawn = r.Str(), wire.ReadStrings(r), wire.ReadStrings(r), wire.ReadStrings(r)
}

func (t *Tasks) applyNotes(i uint32, e *entry, n *StepNotes) {
	x := e.steps
	x.noteVersion(n.Version)
	for _, name := range n.Unreached {
		if s := t.stepRows.named(e, name); s != nil && s.hasChild() && !s.Unreached && !e.checkpointCovers(s) {
			s.Unreached, s.unreachedAt = true, x.seq
			x.historyForUpdate().Rewrites++
			t.writeStep(i, e, s)
		}
	}
	for _, name := range n.Mismatched {
		if s := t.stepRows.named(e, name); s != nil && !s.Mismatched {
			s.Mismatched = true
			x.historyForUpdate().Mismatched++
			t.writeStep(i, e, s)
		}
	}
	for _, name := range n.Withdrawn {
		switch s := t.stepRows.named(e, name); {
		case s == nil:
		case s.Kind == StepSignal:
			t.markUnread(i, e, s)
		case s.Kind == StepQuestion && s.State == StepOpen:
			s.Error, s.Code = "the handler no longer waits for an answer", StepWithdrawn
			t.rec = shard.Record{}
			t.finishStep(i, e, s, nil)
		}
	}
}

// checkpointCovers reports whether a step precedes the task's checkpoint. A handler that resumes from there skips the
// step on purpose, so an identical call is a new one.
func (e *entry) checkpointCovers(s *Step) bool {
	return e.x != nil && s.OpenMillis <= e.x.Saved.Millis
}

func (x *stepSet) noteVersion(version string) {
	if version == "" || version == x.past().Version() {
		return
	}
	h := x.historyForUpdate()
	list := slices.DeleteFunc(strings.Split(h.Versions, "\n"), func(v string) bool { return v == version || v == "" })
	list = append(list[max(len(list)+1-maxTaskVersions, 0):], version)
	h.Versions = strings.Join(list, "\n")
}

// markUnread records that no handler has received a signal, or waits for it. A wait that has timed out opens again.
func (t *Tasks) markUnread(i uint32, e *entry, s *Step) {
	if s.Unread {
		return
	}
	s.Unread, s.DueMillis = true, 0
	switch s.State {
	case StepDone:
		e.steps.unread++
	case StepOpen:
		e.steps.setDue(s.Seq, 0, dueBasis{})
	default:
		if !t.hasLaterSignal(e, s) {
			t.clearStep(e, s, t.store.payloads.noteEvicted)
			s.Code = ""
			t.openStep(i, e, s, dueBasis{})
		}
		return
	}
	t.writeStep(i, e, s)
}

// hasLaterSignal reports whether a signal was delivered to a later step of the same name as s.
func (t *Tasks) hasLaterSignal(e *entry, s *Step) bool {
	n, _ := strconv.ParseUint(s.Name[strings.LastIndexByte(s.Name, '#')+1:], 10, 32)
	return uint32(n) < mustRead(t.stepRows.readIndex(e, indexSignals, s.signalName()))
}

// reach handles a holder's request for a step that exists.
func (t *Tasks) reach(i uint32, e *entry, s *Step, n *NewStep) {
	switch {
	case t.journal.Rules >= shard.Format9 && e.mustRepeat(s):
		return // a late copy of the call would turn the closed step into a failure
	case s.Unreached:
		s.Unreached, s.Rewound, s.Fingerprint = false, false, cmp.Or(n.Fingerprint, s.Fingerprint)
		s.Resume, s.Restart = false, false
	case s.Unread && s.State == StepOpen:
		s.DueMillis = t.dueTime(n)
		e.steps.setDue(s.Seq, s.DueMillis, dueBasis{n.Relative, n.ClockBehind})
	case s.Unread:
		e.steps.unread--
	default:
		return
	}
	if t.journal.Rules >= shard.Format4 {
		s.reached = e.steps.seq + 1
	}
	s.Unread = false
	t.writeStep(i, e, s)
}

// order returns the change at which the run came to a step. A signal or an effect of an earlier run exists before that.
func (s *Step) order() uint32 { return max(s.First, s.reached) }

// hasChild reports whether the step has a child, or is about to learn its ID.
func (s *Step) hasChild() bool {
	return s.Kind == StepChild && (s.State == StepOpen || !s.Child.IsZero())
}

// Request returns the [NewStep].Request of a child step.
func (s *Step) Request() [32]byte { return s.request }

// UnreachedAt returns the task's highest Seq at the time when the holder reported the step as unreached.
func (s *Step) UnreachedAt() uint32 { return s.unreachedAt }

func (s *Step) hidden() bool { return strings.HasPrefix(s.Name, hiddenPrefix) }

// OriginalName returns the name that a step had before it was retired, if it was.
func OriginalName(name string) string {
	if strings.HasPrefix(name, hiddenPrefix) {
		_, name, _ = strings.Cut(name, " ")
	}
	return name
}

// retire frees the name of a child step. The step no longer follows its child's state.
func (t *Tasks) retire(i uint32, e *entry, s *Step) {
	x := e.steps
	if s.Rewound && !s.Effect {
		t.clearStep(e, s, t.store.payloads.noteEvicted)
	}
	t.store.put(indexKey(e.id, indexName, s.Name), nil)
	x.removeOpen(s.Seq)
	x.count--
	s.Name = hiddenPrefix + strconv.FormatUint(uint64(s.Seq), 10) + " " + s.Name
	s.Unreached = true
	t.stepRows.writeIndex(e, indexName, s.Name, s.Seq)
	t.writeStep(i, e, s)
}

// ClaimName returns the name of the hidden step whose value is the claim on a child.
func ClaimName(child shard.TaskID) string { return hiddenPrefix + child.String() }

// ClaimChild replaces the claim on an unreached child of a task, or on an effect below one. The ledger does not
// interpret claims. If the stored one is neither Was nor Claim, the outcome is [shard.InProgress].
type ClaimChild struct {
	ID, Child  shard.TaskID
	Was, Claim []byte
}

func (t *Tasks) claimChild(c *ClaimChild) shard.Outcome {
	i, e := t.find(c.ID)
	if e == nil || !e.hasSteps() {
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	}
	s := t.stepRows.named(e, ClaimName(c.Child))
	if s == nil {
		s = &Step{Name: ClaimName(c.Child), Kind: StepValue, State: StepDone}
	}
	switch {
	case s.holdsValue(c.Claim):
		return e.outcome(shard.OK, true)
	case !s.holdsValue(c.Was):
		return e.outcome(shard.InProgress, false)
	case i == 0:
		i, e = t.keep(e)
	}
	t.countStepBytes(e, int64(len(c.Claim)-len(s.Value)), 0)
	s.Value = c.Claim
	t.publishStep(i, e, s)
	return e.outcome(shard.OK, false)
}

// DiscardEffect deletes an effect that a step created and that certainly did not happen, so that a corrected one can
// have its idempotency key. Its audit records stay.
type DiscardEffect struct{ ID shard.TaskID }

func (t *Tasks) discardEffect(c *DiscardEffect) shard.Outcome {
	_, e := t.find(c.ID)
	if e == nil {
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	}
	mayHaveRun := t.unverified(e) && t.hasLostOrigin(e) // new work may be corrected, and its replacement is verified too
	if e.guarantee != shard.ExactlyOnce || !e.steps.summary().Owned || !e.retryable() || mayHaveRun || e.x.Inquiry.Happened ||
		e.attempts > 0 && !e.x.Terms.Verifiable() || t.hasChildren(e) {
		return e.outcome(shard.BadState, false)
	}
	return t.evict(&Evict{BeforeMillis: e.completed + 1, IDs: []shard.TaskID{c.ID}}, true)
}

func (t *Tasks) hasChildren(e *entry) (has bool) {
	t.stepRows.each(e, func(s *Step) { has = has || s.hasChild() })
	return has
}
