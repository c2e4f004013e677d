package task

import (
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A dead letter is a failure that needs a person: no other task has received it, and nobody has dismissed it. Before
// format 5 the ledger did not note either, so every task that failed or timed out then is one.

// prefixDeadLetters, followed by 28 zeros, is the key of a row with one number: the shard's dead letters minus its
// failed and timed-out tasks. It is 0 for the data of earlier formats, which therefore need no scan.
const prefixDeadLetters = 'D'

func isFailure(s shard.State) bool { return s == shard.StateFailed || s == shard.StateTimedOut }

func (r *Recovery) deadLetter(s shard.State) bool {
	if s == shard.StateRolledBack {
		s = r.UndoCause
	}
	return isFailure(s) && !r.Awaited && !r.Dismissed
}

// DeadLetter reports whether the task is a dead letter.
func (t *Task) DeadLetter() bool { return t.Steps.deadLetter(t.State) }

// DeadLetters returns the number of the shard's dead letters.
func (t *Tasks) DeadLetters() (uint64, error) {
	offset, err := t.deadLetterOffset()
	return uint64(max(int64(t.counts[shard.StateFailed]+t.counts[shard.StateTimedOut])+offset, 0)), wrapCold(t.shard, err)
}

func (t *Tasks) deadLetterOffset() (int64, error) {
	b, err := t.store.get(payloadKey{prefixDeadLetters})
	if b == nil || err != nil {
		return 0, err
	}
	r := wire.NewReader(b)
	n := r.Int()
	return n, r.End()
}

// countDeadLetter adds a finished task to the count if sign is 1, and removes it if sign is -1.
func (t *Tasks) countDeadLetter(e *entry, sign int64) {
	if e.steps == nil || e.steps.recovery == nil || e.steps.recovery.deadLetter(e.state) == isFailure(e.state) {
		return
	}
	if isFailure(e.state) {
		sign = -sign
	}
	var row []byte
	if offset := mustRead(t.deadLetterOffset()) + sign; offset != 0 {
		row = wire.AppendInt(nil, offset)
	}
	t.store.put(payloadKey{prefixDeadLetters}, row)
}

// noteFailure classifies and counts a task that has just finished without completing.
func (t *Tasks) noteFailure(e *entry) {
	if t.journal.Rules < shard.Format5 {
		return
	}
	isHook := e.x != nil && e.x.Role != RoleNone && isFailure(e.state)
	isChild := e.steps != nil && slices.ContainsFunc(e.steps.parents, func(p parentStep) bool {
		return !p.detached && (!p.released || e.steps.path != nil)
	})
	if isHook || isChild {
		e.recoveryForUpdate().Awaited = !e.undoFailed() && !t.isLinkCopy(e)
	}
	t.countDeadLetter(e, 1)
}

// Dismiss takes a finished task off the list of dead letters, until it is retried. Since format 5.
//
//codec:text Reason
type Dismiss struct {
	ID         shard.TaskID
	By, Reason string
}

func (t *Tasks) dismiss(c *Dismiss) shard.Outcome {
	if len(c.By) > wire.MaxNameBytes || len(c.Reason) > wire.MaxErrorBytes {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the reason or the caller name is too long"}
	}
	i, e := t.find(c.ID)
	switch {
	case e == nil:
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	case !e.state.Terminal() || e.state == shard.StateCompleted:
		return e.outcome(shard.BadState, false)
	case !new(e.recovery()).deadLetter(e.state):
		return e.outcome(shard.OK, true)
	case i == 0:
		i, e = t.keep(e)
	}
	t.countDeadLetter(e, -1)
	e.recoveryForUpdate().Dismissed = true
	t.countDeadLetter(e, 1)
	t.touch(i, e)
	t.rec = shard.Record{Verb: shard.VerbDismiss, Actor: c.By, Detail: t.reason(e, c.Reason)}
	t.record(e, e.state, e.state)
	return e.outcome(shard.OK, false)
}
