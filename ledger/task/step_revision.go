package task

import (
	"fmt"

	"github.com/quorate/quorate/ledger/shard"
)

// A deploy may add a step that the runs in progress are already past. Such a handler declares a revision, and branches on
// the revision of its run. Invariants, since format 9:
//
//   - A run's revision is set at most once, and only before the run has begun. A run that begins without one has 0.
//   - The revision is in the task's row and is no step, so no rewind deletes it, and it has no order among the steps.
//   - A fork copies the revision. A continuation starts a new run, which has none yet.

// MaxRevision is the highest revision of a run. It is part of format 9.
const MaxRevision = 1<<31 - 1

// SetRevision gives a run that has not begun the revision of its holder's code. It changes no other run. The outcome's
// Detail is the run's revision in decimal.
type SetRevision struct {
	Claim
	Revision uint32
}

func (t *Tasks) setRevision(c *SetRevision) shard.Outcome {
	if c.Revision == 0 || c.Revision > MaxRevision {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: fmt.Sprintf("a revision is from 1 to %d", MaxRevision)}
	}
	i, e, o := t.checkStepClaim(&c.Claim, shard.VerbStep, endNone)
	if e == nil {
		return o
	}
	begun := t.hasBegun(e)
	if !begun {
		x := e.stepSet()
		x.historyForUpdate().Revision = c.Revision
		x.seq++ // the run has begun, and its leases have kept steps
		x.epoch = c.Epoch
		e.updated = t.now
		t.touch(i, e)
		t.noteStepChange(e.id)
		t.rec = shard.Record{Verb: shard.VerbStep, Agent: c.Agent, Actor: c.Node, Epoch: c.Epoch, Detail: fmt.Sprintf("revision %d", c.Revision)}
		t.record(e, e.state, e.state)
	}
	o = e.outcome(shard.OK, begun)
	o.Detail = fmt.Sprint(e.steps.past().Revision)
	return o
}

// hasBegun reports whether a holder has saved anything in the task's current run. It counts changes and not steps,
// because a retry may have deleted every step. Without a holder, only an unread signal is a change, and so are the
// published values that a continuation has kept.
func (t *Tasks) hasBegun(e *entry) bool {
	if e.x != nil && e.x.Saved.Version > 0 {
		return true
	}
	if !e.hasSteps() {
		return false
	}
	passive := e.steps.unread
	if t.stepRows.named(e, publishedName) != nil {
		passive++
	}
	return e.steps.seq-e.steps.past().base > passive
}
