package task

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Since format 5.
const kindSaveStepsFormat5 wire.Kind = 205

// Limits of [StepNotes].
const (
	MaxUncaught  = 256
	MaxCodeBytes = 32
)

// Recovery is the state with which a task survives failures and deploys. It is zero before format 5.
type Recovery struct {
	Code      string      // digest of the latest code that has saved a step
	CodeSince uint32      // the steps up to this Seq are from other code, or from before a rollback
	Undos     uint32      // undo steps, and completed children with some, that have not started
	Rollbacks uint32      // rollbacks that a retry has followed
	UndoCause shard.State // the state that a rollback of the steps has replaced; 0: there is no such rollback
	Undone    bool        // an undo step of an ancestor covers the whole task, which never runs again
	Awaited   bool        // another task has received its failure
	Dismissed bool

	RetriedMillis int64 // when a retry last reopened the task; 0: never

	forChild      bool   // see RetryForChild
	uncaught      string // names of the failures that end the attempt of uncaughtEpoch, separated by NUL
	uncaughtEpoch uint64
	unlockedFrom  uint32 // the first change under a lost lock, or 0; see LoseLock
	undo          undoProgress
	outage        outageState // since format 6
	crashes       crashState  // since format 6
	openBlocks    string      // names, separated by NUL; see MarkBlock. Since format 6
	sharing       sharing     // since format 6
	spentLimit    SpentLimit  // valid while the task's cause is BudgetSpent; since format 7
}

// These flags share the byte of UndoCause.
const (
	hasOutageState = 1 << 7
	hasOpenBlocks  = 1 << 6
	hasSharing     = 1 << 5
	hasCrashState  = 1 << 4 // the last free bit
)

func (r *Recovery) append(dst []byte) []byte {
	u := &r.undo
	dst = append(dst, packFlags(r.Undone, r.Awaited, r.Dismissed, r.forChild, u.planned, u.busy, u.childActive, r.RetriedMillis != 0), uint8(r.UndoCause))
	cause := len(dst) - 1
	if r.outage != (outageState{}) || r.spentLimit != (SpentLimit{}) {
		dst[cause] |= hasOutageState
		dst = r.outage.append(dst, r.spentLimit)
	}
	if r.openBlocks != "" {
		dst[cause] |= hasOpenBlocks
		dst = wire.AppendString(dst, r.openBlocks)
	}
	if r.sharing != (sharing{}) {
		dst[cause] |= hasSharing
		dst = r.sharing.append(dst)
	}
	if r.crashes.count > 0 {
		dst[cause] |= hasCrashState
		dst = r.crashes.append(dst)
	}
	for _, n := range [...]uint32{r.CodeSince, r.Undos, r.Rollbacks, r.unlockedFrom} {
		dst = wire.AppendUint(dst, uint64(n))
	}
	dst = wire.AppendUint(wire.AppendString(wire.AppendString(dst, r.Code), r.uncaught), r.uncaughtEpoch)
	if r.RetriedMillis != 0 {
		dst = wire.AppendInt(dst, r.RetriedMillis)
	}
	if r.UndoCause == 0 {
		return dst
	}
	return wire.AppendString(wire.AppendString(wire.AppendInt(dst, u.activeMillis), u.queue), u.requests)
}

func readRecovery(in *wire.Reader) *Recovery {
	flags, cause := in.U8(), in.U8()
	var outage outageState
	var spent SpentLimit
	if cause&hasOutageState != 0 {
		outage, spent = readOutageState(in)
	}
	var blocks string
	if cause&hasOpenBlocks != 0 {
		blocks = strings.Clone(in.Text())
	}
	var shared sharing
	if cause&hasSharing != 0 {
		shared.read(in)
	}
	var crashes crashState
	if cause&hasCrashState != 0 {
		crashes = readCrashState(in)
	}
	r := &Recovery{spentLimit: spent, sharing: shared, crashes: crashes, Undone: flags&1 != 0, Awaited: flags&2 != 0, Dismissed: flags&4 != 0, forChild: flags&8 != 0, openBlocks: blocks,
		UndoCause: shard.State(cause &^ (hasOutageState | hasOpenBlocks | hasSharing | hasCrashState)), outage: outage, CodeSince: in.Uint32(), Undos: in.Uint32(), Rollbacks: in.Uint32(), unlockedFrom: in.Uint32(),
		Code: strings.Clone(in.Text()), uncaught: strings.Clone(in.Text()), uncaughtEpoch: in.Uint()}
	if flags&128 != 0 {
		r.RetriedMillis = in.Int()
	}
	if r.UndoCause != 0 {
		r.undo = undoProgress{activeMillis: in.Int(), queue: strings.Clone(in.Text()), requests: strings.Clone(in.Text())}
	}
	r.undo.planned = flags&16 != 0
	r.undo.busy = flags&32 != 0
	r.undo.childActive = flags&64 != 0
	if len(r.undo.queue)%undoItemBytes != 0 {
		in.Fail("invalid state of a rollback")
	}
	return r
}

func (r *Recovery) rowSize() int {
	return 90 + r.spentLimit.rowSize() + r.sharing.rowSize() + len(r.openBlocks) + len(r.Code) + len(r.uncaught) + len(r.undo.queue) + len(r.undo.requests)
}

// recovery returns a copy of the task's recovery state.
func (e *entry) recovery() Recovery {
	if e.steps == nil || e.steps.recovery == nil {
		return Recovery{}
	}
	return *e.steps.recovery
}

// recoveryForUpdate returns the recovery state, which it creates if necessary.
func (e *entry) recoveryForUpdate() *Recovery {
	x := e.stepSet()
	if x.recovery == nil {
		x.recovery = new(Recovery)
	}
	return x.recovery
}

// noteRun stores a holder's code digest and uncaught failures. It precedes the steps of the same command.
func (e *entry) noteRun(epoch uint64, n *StepNotes) {
	if n.Code != "" && n.Code != e.recovery().Code {
		r := e.recoveryForUpdate()
		r.Code = wire.Cut(n.Code, MaxCodeBytes)
		r.CodeSince = e.steps.seq
	}
	if len(n.Uncaught) > 0 {
		r := e.recoveryForUpdate()
		r.uncaught = strings.Join(n.Uncaught[:min(len(n.Uncaught), MaxUncaught)], "\x00")
		r.uncaughtEpoch = epoch
	}
}

// uncaught returns the failed steps that ended the task's latest attempt, if its holder has named them.
func (e *entry) uncaught() []string {
	r := e.recovery()
	if r.uncaught == "" || r.uncaughtEpoch != e.epoch {
		return nil
	}
	return strings.Split(r.uncaught, "\x00")
}

// mismatchCode is part of the error of a run that contradicts its saved steps.
const mismatchCode = "step_differs"

// waitsForCode reports whether the task was released because a worker's code could not replay it.
func (e *entry) waitsForCode() bool {
	waits := e.state == shard.StateSubmitted || e.state == shard.StateReady
	return waits && e.ended == endReleased && e.hasReplayError()
}

// hasReplayError reports whether a worker's code could not replay the task.
func (e *entry) hasReplayError() bool {
	return e.hasCause(cause.Unreadable) && e.hasSteps() && !e.hasBackoffError() // before format 7, a provider's error can match both
}

// planNextAttempt returns the rewind that lets the next attempt repeat the uncaught failures, or nil. If other steps
// ran after them, it changes q so that no attempt follows.
func (t *Tasks) planNextAttempt(e *entry, q *Inquiry) *rewind {
	w := t.planUncaught(e, false)
	if w != nil && len(w.later) > 0 {
		q.NoRetry = true
		q.Uncounted = false
	}
	return w
}

// planUncaught returns the rewind of the uncaught failures, or nil. See rewind for renewsTries.
func (t *Tasks) planUncaught(e *entry, renewsTries bool) *rewind {
	if t.journal.Rules < shard.Format5 || !e.hasSteps() || e.guarantee == shard.ExactlyOnce {
		return nil
	}
	if len(e.uncaught()) == 0 && !strings.Contains(e.err, "step") { // as in mismatchCode, or a quoted error of a step
		return nil
	}
	all := mustRead(t.stepRows.all(e))
	w := newRewind(slices.DeleteFunc(slices.Clone(all), (*Step).hidden), e, rewindUncaught)
	w.cause = e.err
	w.renewsTries = renewsTries
	w.sweep("")
	w.addRewoundWork(all)
	for _, s := range w.failures {
		w.resumed[s] = s.Kind == StepChild // only a child's outage is retryable
	}
	return w
}

// RetryForChild is a [Retry] of a workflow that was requested for one of its failed children. Callers used to retry the
// child and then the parent, so a Retry then succeeds even if the workflow is running or has completed by then.
type RetryForChild struct{ Retry }

func (t *Tasks) retryForChild(c *RetryForChild) shard.Outcome {
	if _, e := t.find(c.ID); e != nil && !e.state.Terminal() { // the retry of another child came first
		return e.outcome(shard.OK, true)
	}
	o := t.retry(&c.Retry, 0)
	if o.Code == shard.OK && !o.Replayed {
		_, e := t.find(c.ID)
		e.recoveryForUpdate().forChild = true
	}
	return o
}

// resetRecovery begins a task's next run after a retry.
func (e *entry) resetRecovery() {
	if e.steps == nil || e.steps.recovery == nil {
		return
	}
	was := e.recovery()
	r := e.steps.recovery
	*r = Recovery{Code: was.Code, CodeSince: was.CodeSince, Undos: was.Undos, Rollbacks: was.Rollbacks, Awaited: was.Awaited, RetriedMillis: was.RetriedMillis}
	r.sharing = sharing{callers: was.sharing.callers, overflow: was.sharing.overflow, poll: was.sharing.poll}
	if was.UndoCause == 0 {
		return
	}
	e.clearError()
	r.Rollbacks++
	r.CodeSince = e.steps.seq // the arguments of the remaining steps may contain the former key
	if e.x != nil {
		e.x.Saga = shard.TaskID{}
	}
}
