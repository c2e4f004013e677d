package task

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Since format 7, every new error of a task has a cause. Two facts outlast an error, and are flags beside its cause:
//
//   - A cancelled effect stays unknown until its holder or verifier reports, and that report replaces the error. If the
//     effect did not happen, the task's final cause still says who cancelled it.
//   - A failed rollback hides the task's own cause only until the rollback continues.

// storedCause is a [cause.Code] with flags. It is part of the row encoding.
type storedCause uint8

const (
	causeReleased    storedCause = 0x80 // with Txn.Cancel: the task's parents have cancelled it, not a caller
	causeUndoBlocked storedCause = 0x40 // with Txn.Stuck: the rollback has no task to retry
)

// endingCaused is set in the ending byte of a task row whose last byte is a storedCause.
const endingCaused = 0x40

func (s storedCause) code() cause.Code { return cause.Code(s &^ (causeReleased | causeUndoBlocked)) }

func readStoredCause(r *wire.Reader) storedCause {
	s := storedCause(r.U8())
	if s != causeReleased && !s.code().Valid() {
		r.Fail("unknown cause")
	}
	return s
}

func readCause(r *wire.Reader) cause.Code {
	code := cause.Code(r.U8())
	if !code.Valid() {
		r.Fail("unknown cause")
	}
	return code
}

// SpentLimit identifies the exhausted limit for which a task waits, so that raising the limit can wake the task.
type SpentLimit struct {
	Budget string `json:"budget"`
	Meter  uint8  `json:"meter"` // a control.Meter
}

func (l SpentLimit) append(dst []byte) []byte {
	return append(wire.AppendString(dst, l.Budget), l.Meter)
}

func readSpentLimit(r *wire.Reader) SpentLimit {
	l := SpentLimit{Budget: strings.Clone(r.Text()), Meter: r.U8()}
	if l.Budget == "" || len(l.Budget) > wire.MaxNameBytes {
		r.Fail("invalid budget name")
	}
	return l
}

func (l SpentLimit) rowSize() int {
	if l.Budget == "" {
		return 0
	}
	return len(l.Budget) + 3
}

func (e *entry) spentLimit() SpentLimit {
	if e.cause.code() != cause.BudgetSpent {
		return SpentLimit{}
	}
	return e.recovery().spentLimit
}

func (r Reason) cause() cause.Code {
	switch r {
	case ReasonAgentLost:
		return cause.AgentLost
	case ReasonAttemptTimeout:
		return cause.AttemptTimeout
	}
	return cause.LeaseExpired
}

// setCause replaces a task's cause, and keeps its error.
func (t *Tasks) setCause(e *entry, code cause.Code) {
	if t.journal.Rules >= shard.Format7 {
		e.cause = e.cause&causeReleased | storedCause(code)
	}
}

func (t *Tasks) setError(e *entry, code cause.Code, message string) {
	e.err = message
	t.setCause(e, code)
}

func (e *entry) clearError() {
	e.err = ""
	e.cause &= causeReleased
}

// setRollbackError records a failed rollback. code is RollbackFailed or UndoBlocked.
func (t *Tasks) setRollbackError(e *entry, code cause.Code, reason string) {
	own := e.cause.code()
	if own == cause.None || e.recovery().UndoCause == 0 {
		own = cause.RollbackFailed
	}
	t.setError(e, own, e.rollbackError(reason))
	if code == cause.UndoBlocked && t.journal.Rules >= shard.Format7 {
		e.cause |= causeUndoBlocked
	}
}

func (e *entry) currentCause() cause.Code {
	switch code := e.cause.code(); {
	case code == cause.None || !e.stuck():
		return code
	case e.cause&causeUndoBlocked != 0:
		return cause.UndoBlocked
	}
	return cause.RollbackFailed
}

func (e *entry) hasCause(code cause.Code) bool { return code.Matches(e.currentCause().String(), e.err) }

func (s *Step) hasCause(code cause.Code) bool { return code.Matches(s.cause.String(), s.Error) }

// requestCancel keeps an effect that may have happened from running again. The first request determines the cause.
func (t *Tasks) requestCancel(e *entry, code cause.Code) {
	if e.x.Cancel {
		return
	}
	e.x.Cancel = true
	e.cause &^= causeReleased
	if code == cause.ReleasedByParent && t.journal.Rules >= shard.Format7 {
		e.cause |= causeReleased
	}
}

// cancelCause returns the final cause of a task with Txn.Cancel or Txn.Undo whose effect did not happen.
func (e *entry) cancelCause() cause.Code {
	switch {
	case e.x.Undo:
		return cause.Superseded
	case e.cause&causeReleased != 0:
		return cause.ReleasedByParent
	}
	return cause.Cancelled
}

// neededAgain reports whether a workflow has called an effect since its earlier parents released it.
func (e *entry) neededAgain() bool {
	released := e.x.Cancel && e.cancelCause() == cause.ReleasedByParent
	return released && slices.ContainsFunc(e.steps.parents, func(p parentStep) bool { return !p.released })
}

// withdrawCancel queues such an effect once it is known not to have happened. The caller sets t.rec.
func (t *Tasks) withdrawCancel(i uint32, e *entry, settled bool) {
	e.steps.forgiven = e.attempts // the new caller gets all retries
	t.move(i, e, t.waitingState(e), settled)
	e.x.Cancel = false // only now, because it excuses the holder
}

// releasedBefore reports whether a call is the first of its workflow, and finds the child ended by a release. The node
// has then seen the child before its end. A repeated message is no first call, so it restarts nothing.
func (e *entry) releasedBefore(c *Spawn) bool {
	released := e.state.Terminal() && e.currentCause() == cause.ReleasedByParent
	return released && !e.recovery().sharing.overflow && indexOfCaller(e.callers(), c.Parent) < 0
}

// reportUndone makes a parent repeat its call of a child that was rolled back after the release by earlier parents.
func (t *Tasks) reportUndone(e *entry, to StepRef) {
	t.sendReport(&ChildReport{StepRef: to, Child: e.id, State: StepFailed, Code: childWasUndone, Error: "the child task was undone"})
}
