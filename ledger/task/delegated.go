package task

import (
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A link hands a task to another cluster, which may be out of reach for weeks. Only that cluster learns what happens, so
// the link's lease is delegated: it lasts until the link reports. A [Pin] with [DelegatedHold] records that. The shard's
// leader then ends the lease for no expiry, attempt timeout or deadline; the other cluster enforces those limits.
//
// A cancellation or a restore still makes a running effect unknown. A verifier could then only see that the effect has
// not happened yet, so neither it nor an automatic rollback starts before the link has reported. Since format 6.

// DelegatedHold is the [Pin].HoldMillis of a lease that lasts until its holder reports.
const DelegatedHold = maxDelayMillis

// isDelegated reports whether a task's pinned lease is delegated.
func (t *Tasks) isDelegated(e *entry) bool {
	return t.journal.Rules >= shard.Format6 && t.pins.holdOf(e.id) == DelegatedHold
}

// isLinkCopy reports whether a child is a link's copy. Its parent only forwards a failure, and does not handle it.
func (t *Tasks) isLinkCopy(e *entry) bool {
	if t.journal.Rules < shard.Format7 {
		return false
	}
	var v specView
	r := wire.NewReader(e.spec)
	v.read(&r)
	scope, _ := shard.CutKeyScope(string(v.key))
	return scope != ""
}

// RenewDeadline reopens a link's copy that has timed out before its original, because a clock was corrected. The copy
// keeps its steps and approvals. Since format 7.
type RenewDeadline struct {
	ID                   shard.TaskID
	By                   string
	FromMillis, ToMillis int64 // the deadline that has passed, and the new one
}

func (t *Tasks) renewDeadline(c *RenewDeadline) shard.Outcome {
	i, e, o := t.findReopenable(c.ID, c.By, func(e *entry) bool { return e.deadline == c.FromMillis && c.ToMillis > t.now })
	if e == nil {
		return o
	}
	e.deadline = c.ToMillis
	return t.requeue(i, e, c.By, 0, true)
}

// CompleteFailed completes a task whose failure a link has reported, because a retry of its copy has succeeded. The task
// is never offered in between, so it cannot get a second copy. Since format 7.
type CompleteFailed struct {
	ID      shard.TaskID
	Agent   string
	Result  []byte
	Classes []string // of the result; see [TakeClasses]
	Salt    [16]byte
}

func (t *Tasks) completeFailed(c *CompleteFailed) shard.Outcome {
	if slices.ContainsFunc(c.Classes, func(class string) bool { return len(class) > wire.MaxNameBytes || !Sensitive(class) }) {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "a data class is too long, or is not sensitive"}
	}
	i, e, o := t.findReopenable(c.ID, c.Agent, func(e *entry) bool {
		needsGate := e.x != nil && e.gated()
		return isFailure(e.state) && e.agent == c.Agent && !needsGate
	})
	if e == nil {
		return o
	}
	t.requeue(i, e, c.Agent, 0, true)
	t.receiveClasses(i, e, c.Classes, c.Salt)
	return t.completed(i, e, &Complete{ID: c.ID, Agent: c.Agent, Epoch: e.epoch + 1, Result: c.Result})
}

// findReopenable loads a finished task that can be retried and meets a condition. Otherwise it returns the rejection.
func (t *Tasks) findReopenable(id shard.TaskID, by string, meets func(*entry) bool) (uint32, *entry, shard.Outcome) {
	if len(by) > wire.MaxNameBytes {
		return 0, nil, shard.Outcome{Code: shard.Invalid, ID: id, Detail: "the caller name is too long"}
	}
	i, e := t.find(id)
	switch {
	case e == nil:
		return 0, nil, shard.Outcome{Code: shard.NotFound, ID: id}
	case !e.retryable(), e.keyed(), e.x != nil && e.x.Role != RoleNone, !meets(e):
		return 0, nil, e.outcome(shard.BadState, false)
	case i == 0:
		i, e = t.keep(e)
	}
	e.stepSet()
	return i, e, shard.Outcome{}
}
