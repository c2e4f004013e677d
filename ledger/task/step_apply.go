package task

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// checkStepClaim is like checkClaim, and also rejects a lease that is older than one that has written a step.
func (t *Tasks) checkStepClaim(c *Claim, verb string, as ending) (uint32, *entry, shard.Outcome) {
	by := claim{verb: verb, agent: c.Agent, node: c.Node, epoch: c.Epoch, as: as}
	i, e, o := t.checkClaim(c.ID, by)
	if e != nil && e.steps != nil && c.Epoch < e.steps.epoch {
		return 0, nil, t.refuse(e, shard.StaleLease, by)
	}
	return i, e, o
}

func (e *entry) rejectStep(code shard.Code, format string, args ...any) shard.Outcome {
	o := e.outcome(code, false)
	o.Detail = fmt.Sprintf(format, args...)
	return o
}

// flaw returns why a step is invalid in any state, or "".
func (s *NewStep) flaw() string {
	switch {
	case s.Name == "" || max(len(s.Name), len(s.Code), len(s.Fingerprint), len(s.Scope)) > wire.MaxNameBytes || len(s.Error) > wire.MaxErrorBytes:
		return "its name is missing, or a text is too long"
	case s.Kind == 0 || s.Kind == StepFile || s.Kind >= stepKindEnd || s.Millis < 0 || s.Millis > maxDelayMillis && (s.Relative || s.Kind == StepValue):
		return "its kind or time is out of range"
	case s.Kind == StepValue && (len(s.Value) == 0) == (s.Error == ""):
		return "it needs either a value or an error"
	case s.Kind == StepSleep && s.Millis == 0 && !s.Relative:
		return "a sleep needs a due time"
	case s.Kind == StepQuestion && (len(s.Value) == 0 || len(s.Value) > MaxQuestionBytes):
		return "the question is missing or too long"
	case s.Kind == StepChild && s.Error == "" && childID(s.Task, s.Child).IsZero():
		return "the child is missing or invalid"
	case s.Kind == StepUndo && (s.Error != "" || decodeUndo(s.Value) == nil):
		return "the undo task is invalid, or has a rollback of its own"
	case s.Publish && (s.Kind != StepValue || !isJSONObject(s.Value)):
		return "only a value that is a JSON object can be published"
	case s.Retryable && (s.Error == "" || s.Kind != StepValue && s.Kind != StepSleep):
		return "only an error can be retryable"
	case s.Outage && (s.Error == "" || s.Kind != StepValue):
		return "only a function's error can be an outage"
	}
	return ""
}

// checkRoom rejects an addition of steps and bytes that would exceed the task's limits.
func (e *entry) checkRoom(steps int, bytes int64) shard.Outcome {
	var x stepSet
	if e.steps != nil {
		x = *e.steps
	}
	switch {
	case int(x.count)+steps > MaxTaskSteps:
		return e.rejectStep(shard.TooManySteps, "a task has at most %d steps", MaxTaskSteps)
	case bytes > 0 && x.bytes+bytes > MaxTaskStepBytes:
		return e.rejectStep(shard.StepTooLarge, "the values of a task's steps are limited to %d bytes in total", MaxTaskStepBytes)
	}
	return shard.Outcome{}
}

// checkSteps validates a SaveSteps, and returns the existing step or nil for each of its steps.
func (t *Tasks) checkSteps(e *entry, list []NewStep) ([]*Step, shard.Outcome) {
	found := make([]*Step, len(list))
	var names map[string]bool
	if len(list) > 1 {
		names = make(map[string]bool, len(list))
	}
	steps, bytes := 0, int64(0)
	for k := range list {
		s := &list[k]
		if flaw := s.flaw(); flaw != "" {
			return nil, e.rejectStep(shard.Invalid, "step %.80q: %s", s.Name, flaw)
		}
		if names[s.Name] {
			return nil, e.rejectStep(shard.Invalid, "two steps of the request have the name %.80q", s.Name)
		}
		if names != nil {
			names[s.Name] = true
		}
		found[k] = t.stepRows.named(e, s.Name)
		isNew := found[k] == nil || s.Kind == StepUndo && t.replacesUndo(e, found[k], s)
		switch {
		case s.Kind == StepUndo && (e.guarantee == shard.ExactlyOnce || e.x != nil && e.x.Role != RoleNone):
			return nil, e.rejectStep(shard.Invalid, "step %.80q: an effect or an undo task cannot have undo steps; declare them in the calling workflow", s.Name)
		case isNew && len(s.Value) > MaxStepValueBytes:
			return nil, e.rejectStep(shard.StepTooLarge, "the value of step %.80q has %d bytes; the limit is %d", s.Name, len(s.Value), MaxStepValueBytes)
		case isNew:
			steps, bytes = steps+1, bytes+int64(len(s.Value)+len(s.Error))
		case found[k].Kind != s.Kind:
			return nil, e.rejectStep(shard.StepDiffers, "step %.80q was saved as a %s and is now a %s", s.Name, found[k].Kind, s.Kind)
		case s.Replaces && found[k].Unreached:
		case found[k].request != s.Request:
			return nil, e.rejectStep(shard.StepDiffers, "step %.80q created a child with another capability, input or key", s.Name)
		}
	}
	return found, e.checkRoom(steps, bytes)
}

func (t *Tasks) saveSteps(c *SaveSteps) shard.Outcome {
	i, e, o := t.checkStepClaim(&c.Claim, shard.VerbStep, endNone)
	if e == nil {
		return o
	}
	found, o := t.checkSteps(e, c.Steps)
	if o.Code == shard.OK && e.guarded() {
		o = t.checkSends(e, c.Steps, found)
	}
	if o.Code == shard.OK {
		o = t.publishValues(i, e, c.Steps, found)
	}
	if o.Code != shard.OK {
		return o
	}
	x, added := e.stepSet(), 0
	before := x.seq
	e.noteRun(c.Epoch, &c.Notes)
	for k, s := range found {
		n := &c.Steps[k]
		switch {
		case s == nil:
			t.addStep(i, e, &c.Claim, n, n.Name)
		case n.Replaces && s.Unreached, t.replacesUndo(e, s, n):
			t.replaceChild(i, e, s, &c.Claim, n)
		default:
			t.reach(i, e, s, n)
			continue
		}
		added++
		x.epoch = c.Epoch
		if t.isProgress(e, n) {
			e.progressed(c.Epoch)
		}
	}
	t.applyNotes(i, e, &c.Notes)
	t.touch(i, e)
	t.deliverMessages(i, e)
	t.expireSteps(i, e)
	o = e.outcome(shard.OK, added == 0)
	o.Detail = savedSteps{x.seq, added == len(found) && int(x.seq-before) == added, t.now}.encode()
	return o
}

// isProgress reports whether a new step resets the count of failures. Every failing attempt may repeat the others.
func (t *Tasks) isProgress(e *entry, n *NewStep) bool {
	if t.journal.Rules >= shard.Format6 && (n.Publish || n.RetryMillis != 0) {
		return false
	}
	if n.Kind == StepChild && e.recovery().outage.resuming { // it may replace the failed child under another name
		return false
	}
	return n.Error == "" && n.Kind != StepUndo || t.journal.Rules < shard.Format5
}

// progressed records that the holder of an epoch has added a step.
func (e *entry) progressed(epoch uint64) {
	e.steps.epoch = epoch
	e.forgiveFailures()
}

// failures returns the number of attempts since the task's last progress.
func (e *entry) failures() uint32 {
	if e.steps == nil {
		return e.attempts
	}
	return e.attempts - e.steps.forgiven
}

// savedSteps is the Detail of an accepted SaveSteps.
type savedSteps struct {
	seq    uint32
	allNew bool
	millis int64
}

func (s savedSteps) encode() string {
	b := strconv.AppendUint(make([]byte, 0, 32), uint64(s.seq), 10)
	b = strconv.AppendInt(append(b, ' '), s.millis, 10)
	if s.allNew {
		b = append(b, " new"...)
	}
	return string(b)
}

// SavedSteps decodes the outcome of an accepted [SaveSteps]: the task's highest [Step].Seq and the ledger time.
// If allNew is true, the command added all of its steps, and they have the last numbers in order.
func SavedSteps(o shard.Outcome) (seq uint32, millis int64, allNew bool) {
	first, rest, _ := strings.Cut(o.Detail, " ")
	rest, allNew = strings.CutSuffix(rest, " new")
	n, _ := strconv.ParseUint(first, 10, 32)
	millis, _ = strconv.ParseInt(rest, 10, 64)
	return uint32(n), millis, allNew
}

// dueTime returns the due time of a step that opens now, or 0.
func (t *Tasks) dueTime(n *NewStep) int64 {
	if n.Relative {
		return t.now + n.Millis
	}
	return n.Millis
}

// addStep creates a validated step. A child's path ends in place.
func (t *Tasks) addStep(i uint32, e *entry, c *Claim, n *NewStep, place string) {
	s := &Step{Name: n.Name, Kind: n.Kind, OpenMillis: t.now, Streamed: n.Streamed, Detached: n.Detached, Effect: n.Effect,
		Fingerprint: n.Fingerprint, Scope: n.Scope, request: n.Request, Error: n.Error, Retryable: n.Retryable, Outage: n.Outage,
		publishes: n.Publish && t.journal.Rules >= shard.Format6}
	t.rec = shard.Record{Agent: c.Agent, Actor: c.Node, Epoch: c.Epoch}
	if n.Kind == StepValue {
		s.OpenMillis, s.By = max(t.now-n.Millis, e.created), c.Agent
		s.Tries = n.Tries
	}
	if n.Kind == StepChild && len(n.Value) > 0 && t.journal.Rules >= shard.Format4 {
		s.Child = n.Child
	}
	if n.Kind == StepUndo {
		e.recoveryForUpdate().Undos++
	}
	failed := n.Error != "" && !s.backoff()
	if n.Kind == StepValue || n.Kind == StepUndo || failed || !s.Child.IsZero() {
		s.Code = n.Code
		t.finishStep(i, e, s, n.Value)
		return
	}
	s.DueMillis = t.dueTime(n)
	if n.Kind == StepQuestion {
		s.Question = n.Value
	}
	t.openStep(i, e, s, dueBasis{n.Relative, n.ClockBehind && t.journal.Rules >= shard.Format4})
	t.recordStep(e, shard.VerbStepOpen, s, s.Question)
	if n.Kind == StepChild {
		e.steps.lost = slices.DeleteFunc(e.steps.lost, func(name string) bool { return name == s.Name })
		t.requestChild(e, &Spawn{StepRef: StepRef{e.id, s.Name, s.First}, Task: n.Task, Child: n.Child, RetryMillis: n.RetryMillis}, cmp.Or(n.Place, place), n.Detached)
	}
}

// openStep stores a new step as open.
func (t *Tasks) openStep(i uint32, e *entry, s *Step, basis dueBasis) {
	s.State = StepOpen
	t.publishStep(i, e, s)
	t.countStepBytes(e, s.size(), 0)
	e.steps.addOpen(openStep{due: s.DueMillis, seq: s.Seq, kind: s.Kind, dueBasis: basis})
}

// finishStep stores a new or open step as done, or as failed if it has an Error. The caller sets the actor in
// t.rec, and calls resume afterwards.
func (t *Tasks) finishStep(i uint32, e *entry, s *Step, value []byte) {
	x := e.stepSet()
	if s.hasAuthor() {
		t.noteAuthor(e, s.By)
	}
	if o := x.removeOpen(s.Seq); o.awaited && x.need > 0 {
		x.need--
	}
	t.clearBackoffError(e, s)
	s.State, s.Value = StepDone, value
	if s.backoff() {
		t.countStepBytes(e, -int64(len(s.Error)), 0) // openStep has counted it
	} else if s.Error != "" {
		s.State = StepFailed
	}
	if len(value) >= StoredPayloadBytes {
		s.Value, s.stored = nil, t.storePayload(e, value)
	}
	t.countStepBytes(e, int64(len(value)+len(s.Error)), 0)
	t.publishStep(i, e, s)
	t.recordStep(e, shard.VerbStep, s, value)
}

// recordStep writes a step's audit record. The caller sets the actor in t.rec.
func (t *Tasks) recordStep(e *entry, verb string, s *Step, value []byte) {
	detail := s.Kind.String() + " " + s.Name
	if s.State == StepFailed {
		detail = "failed " + detail
		value = []byte(s.Error)
	}
	t.rec.Verb, t.rec.Detail, t.rec.ResultDigest = verb, t.recordText(detail), wire.Digest(value)
	t.record(e, e.state, e.state)
}

// expireSteps finishes the open steps whose due time has passed, and reports whether there were any.
func (t *Tasks) expireSteps(i uint32, e *entry) bool {
	x := e.steps
	if x == nil || x.due == 0 || x.due > t.now || e.state.Terminal() || e.undoing() {
		return false
	}
	var due []uint32
	for _, o := range x.open {
		if o.due != 0 && o.due <= t.now {
			due = append(due, o.seq)
		}
	}
	x.due = 0 // computed once, after the loop
	for _, seq := range due {
		s, value := mustRead(t.stepRows.at(e, seq)), []byte("null")
		if s.Kind != StepSleep {
			s.Error, s.Code, value = "the "+s.Kind.String()+" timed out", StepTimedOut, nil
		} else {
			t.slept(e, s)
		}
		t.rec = shard.Record{}
		t.finishStep(i, e, s, value)
	}
	x.updateDue()
	return true
}

// resume updates a task after its steps changed. It was suspended before the change if was is true.
func (t *Tasks) resume(i uint32, e *entry, was bool) {
	switch {
	case !was:
	case !e.suspended():
		e.steps.stopWaiting()
		e.notBefore = 0
		t.rec = shard.Record{Verb: shard.VerbResume}
		t.move(i, e, t.waitingState(e), false)
	case e.notBefore != e.steps.due:
		e.notBefore = e.steps.due
		t.touch(i, e)
		t.emitEvent(e, e.state, "", false)
	}
}

// applyTimers finishes the due steps of a task that may be suspended, and reports whether there were any.
func (t *Tasks) applyTimers(i uint32, e *entry) bool {
	was := e.suspended()
	expired := t.expireSteps(i, e)
	t.resume(i, e, was)
	return expired
}

func (t *Tasks) suspend(c *Suspend) shard.Outcome {
	i, e, o := t.checkStepClaim(&c.Claim, shard.VerbSuspend, endReleased)
	switch {
	case e == nil:
		return o
	case e.guarantee == shard.ExactlyOnce:
		return e.rejectStep(shard.Invalid, "an exactly_once task cannot be suspended, because its handler would run again")
	case len(c.Names) > MaxTaskSteps:
		return e.rejectStep(shard.TooManySteps, "a task has at most %d steps", MaxTaskSteps)
	}
	if e.steps != nil && len(e.steps.lost) > 0 { // the task runs again at once, and repeats those steps
		e.steps.lost, c.Names, c.Need = nil, nil, 0
	}
	awaited, o := t.checkAwaited(e, c)
	if o.Code != shard.OK {
		return o
	}
	x := e.stepSet()
	for _, seq := range awaited {
		x.findOpen(seq).awaited = true
	}
	x.need = uint32(max(int(c.Need)-(len(c.Names)-len(awaited)), 0))
	t.deliverMessages(i, e)
	t.expireSteps(i, e)
	if e.notBefore = x.due; x.need == 0 {
		x.stopWaiting()
		e.notBefore = 0
	}
	e.agent, e.epoch, e.ended = c.Agent, c.Epoch, endReleased
	e.clearError()
	if message := t.backoffError(e); message != "" {
		t.setError(e, cause.StepBackoff, message)
	}
	t.rec = shard.Record{Verb: shard.VerbSuspend, Agent: c.Agent, Actor: c.Node, Epoch: c.Epoch, Detail: fmt.Sprintf("for %d of %d steps", c.Need, len(c.Names))}
	if len(c.Names) > 0 {
		e.resumeWithoutStart()
	}
	first := len(t.events)
	t.failed(i, e, t.waitingState(e), true)
	t.events[first].Said = SaidReleased
	return e.outcome(shard.OK, false)
}

// checkAwaited validates the steps that a Suspend names, and returns the Seq of the open ones.
func (t *Tasks) checkAwaited(e *entry, c *Suspend) (open []uint32, o shard.Outcome) {
	if int(c.Need) > len(c.Names) || c.Need == 0 && len(c.Names) > 0 {
		return nil, e.rejectStep(shard.Invalid, "need is %d, but there are %d names", c.Need, len(c.Names))
	}
	seen := make(map[uint32]bool, len(c.Names))
	for _, name := range c.Names {
		seq := mustRead(t.stepRows.readIndex(e, indexName, name))
		if seq == 0 {
			return nil, e.rejectStep(shard.Invalid, "the task has no step %.80q; open it before suspending", name)
		}
		switch s := e.steps.findOpen(seq); {
		case seen[seq]:
			return nil, e.rejectStep(shard.Invalid, "step %.80q is named twice", name)
		case s != nil && s.kind == StepFile:
			return nil, e.rejectStep(shard.Invalid, "only the holder can finish file %.80q", name)
		case s != nil:
			open = append(open, seq)
		}
		seen[seq] = true
	}
	return open, shard.Outcome{}
}

// findForDelivery validates a signal or answer and returns its task, whose timers it applies first.
func (t *Tasks) findForDelivery(id shard.TaskID, name, by string, value []byte) (uint32, *entry, shard.Outcome) {
	if name == "" || len(value) == 0 || max(len(name), len(by)) > wire.MaxNameBytes {
		return 0, nil, shard.Outcome{Code: shard.Invalid, ID: id, Detail: "the name or the value is missing, or a name is too long"}
	}
	i, e := t.find(id)
	switch {
	case e == nil:
		return 0, nil, shard.Outcome{Code: shard.NotFound, ID: id}
	case len(value) > MaxStepValueBytes:
		return 0, nil, e.rejectStep(shard.StepTooLarge, "the value has %d bytes; the limit is %d", len(value), MaxStepValueBytes)
	}
	t.applyTimers(i, e)
	return i, e, shard.Outcome{}
}

// holdsValue reports whether a finished step has the given value.
func (s *Step) holdsValue(value []byte) bool {
	if ref := &s.stored.ref; ref.size > 0 {
		return int(ref.size) == len(value) && ref.sum == checksum(value)
	}
	return string(s.Value) == string(value)
}

func signalKey(name, key string) string {
	return string(binary.AppendUvarint(nil, uint64(len(name)))) + name + key
}

// signalName returns the name under which a signal step's signal is sent.
func (s *Step) signalName() string { return s.Name[:max(strings.LastIndexByte(s.Name, '#'), 0)] }

func (t *Tasks) signal(c *Signal) shard.Outcome {
	if c.Key == "" || len(c.Key) > wire.MaxKeyBytes {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the signal's key is missing or too long"}
	}
	i, e, o := t.findForDelivery(c.ID, c.Name, c.By, c.Value)
	if e == nil {
		return o
	}
	if s := mustRead(t.stepRows.byIndex(e, indexSignalKey, signalKey(c.Name, c.Key))); s != nil && e.ended != endErased {
		o = e.outcome(shard.OK, true)
		if deleted := e.trimmed() != nil && s.ValueBytes() == 0; !deleted && !s.holdsValue(c.Value) {
			o = e.outcome(shard.KeyReused, false)
		}
		o.Detail = s.Name
		return o
	}
	if o, repeats := t.repeatsReadSignal(e, c); repeats {
		return o
	}
	if s := t.stepRows.named(e, c.Name); s != nil && s.Kind == StepQuestion {
		return e.outcome(shard.IsQuestion, false)
	}
	if e.state.Terminal() || e.undoing() {
		return e.outcome(shard.TaskFinished, false)
	}
	s, n := t.nextSignal(e, c.Name)
	added := 0
	if s.Unread {
		if added = 1; e.steps != nil && e.steps.unread >= MaxUnreadSignals {
			return e.rejectStep(shard.TooManySteps, "the task has %d signals that it has not read", MaxUnreadSignals)
		}
	}
	if o = e.checkRoom(added, int64(len(c.Value))); o.Code != shard.OK {
		return o
	}
	was := e.suspended()
	s.By, s.key, t.rec = c.By, c.Key, shard.Record{Actor: c.By}
	t.finishStep(i, e, s, c.Value)
	e.steps.unread += uint32(added)
	t.indexSignal(e, s, n)
	t.resume(i, e, was)
	o = e.outcome(shard.OK, false)
	o.Detail = s.Name
	return o
}

// indexSignal indexes the step of the nth signal of a name.
func (t *Tasks) indexSignal(e *entry, s *Step, n uint32) {
	t.stepRows.writeIndex(e, indexSignalKey, signalKey(s.signalName(), s.key), s.Seq)
	t.stepRows.writeIndex(e, indexSignals, s.signalName(), n)
}

// nextSignal returns the open or new step for the next signal of a name, and its position among them.
func (t *Tasks) nextSignal(e *entry, name string) (*Step, uint32) {
	for n := mustRead(t.stepRows.readIndex(e, indexSignals, name)) + 1; ; n++ {
		full := name + "#" + strconv.FormatUint(uint64(n), 10)
		switch s := t.stepRows.named(e, full); {
		case s == nil:
			return &Step{Name: full, Kind: StepSignal, OpenMillis: t.now, Unread: true}, n
		case s.Kind == StepSignal && s.State == StepOpen:
			return s, n
		}
	}
}

func (t *Tasks) answerStep(c *AnswerStep) shard.Outcome {
	i, e, o := t.findForDelivery(c.ID, c.Name, c.By, c.Value)
	if e == nil {
		return o
	}
	s := t.stepRows.named(e, c.Name)
	switch {
	case s == nil || s.Kind != StepQuestion || s.First != c.First:
		return e.rejectStep(shard.Invalid, "question %.80q was replaced by a retry of its task", c.Name)
	case s.State == StepDone && s.By == c.By && s.holdsValue(c.Value):
		return e.outcome(shard.OK, true)
	case s.State == StepDone:
		return e.rejectStep(shard.AlreadyAnswered, "question %.80q was answered by %s", c.Name, s.By)
	case s.Code == StepWithdrawn:
		return e.rejectStep(shard.AlreadyAnswered, "question %.80q was withdrawn: its handler no longer waits for an answer", c.Name)
	case s.State == StepFailed:
		return e.rejectStep(shard.AlreadyAnswered, "question %.80q has timed out", c.Name)
	case e.state.Terminal() || e.undoing():
		return e.outcome(shard.TaskFinished, false)
	}
	if o = e.checkRoom(0, int64(len(c.Value))); o.Code != shard.OK {
		return o
	}
	was := e.suspended()
	s.By, t.rec = c.By, shard.Record{Actor: c.By}
	t.finishStep(i, e, s, c.Value)
	t.resume(i, e, was)
	return e.outcome(shard.OK, false)
}

// postponeSteps keeps the remaining duration of a task's sleeps and timeouts across a clock step.
func (t *Tasks) postponeSteps(i uint32, step shard.SkippedTime, since int64) {
	e := t.entryForUpdate(i)
	for k := range e.steps.open {
		o := &e.steps.open[k]
		if o.relative && (since == 0 || o.clockBehind || t.openedSince(e, o.seq, since)) {
			step.Postpone(&o.due)
		}
		o.clockBehind = false
	}
	e.steps.updateDue()
	t.touch(i, e)
	t.resume(i, e, e.suspended())
}
