package task

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/internal/lists"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Decide approves or rejects a task that is awaiting approval.
//
//codec:text Reason
//codec:optional Digest
type Decide struct {
	ID     shard.TaskID
	By     string
	Digest [32]byte // hash of the reviewed request; zero: not checked
	Reject bool
	Reason string
}

// Hold makes a task require more approvals, because of a rule added after the task was declared.
type Hold struct {
	ID         shard.TaskID
	Approvers  uint32
	Rule, Pack string
}

// applyDecision applies one person's approval or rejection.
func (t *Tasks) applyDecision(c *Decide) shard.Outcome {
	if c.By == "" || len(c.By) > wire.MaxNameBytes || len(c.Reason) > wire.MaxErrorBytes {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the approver name is missing, or the name or the reason is too long"}
	}
	i, e := t.find(c.ID)
	if e == nil {
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	}
	verb := shard.VerbApprove
	if c.Reject {
		verb = shard.VerbReject
	}
	t.rec = shard.Record{Actor: c.By, Approver: c.By, RequestDigest: c.Digest, Detail: verb}
	switch {
	case e.x == nil || e.state != shard.StateAwaitingApproval:
		return t.recordRejection(e, shard.BadState)
	case e.deadline > 0 && e.deadline <= t.now:
		return t.recordRejection(e, shard.DeadlinePassed)
	case c.Digest != [32]byte{} && c.Digest != e.request:
		return t.recordRejection(e, shard.DigestMismatch)
	case len(e.x.Terms.Allowed) > 0 && !slices.Contains(e.x.Terms.Allowed, c.By):
		return t.recordRejection(e, shard.NotApprover)
	case !c.Reject && (t.same(c.By, e.submitter()) || e.x.Terms.Self && t.same(c.By, e.agent)):
		return t.recordRejection(e, shard.SelfApproval)
	case !c.Reject && (t.approvedBy(e, c.By) || t.approvedByCreator(e)):
		return t.recordRejection(e, shard.AlreadyApproved)
	}
	t.rec = shard.Record{Verb: verb, Actor: c.By, Approver: c.By, RequestDigest: e.request, Detail: t.reason(e, c.Reason)}
	if c.Reject {
		t.setError(e, cause.Rejected, "rejected by "+c.By)
		if c.Reason != "" {
			e.err += ": " + c.Reason
		}
		t.move(i, e, shard.StateCancelled, false)
		return e.outcome(shard.OK, false)
	}
	t.addApproval(e.x, c.By)
	t.move(i, e, t.waitingState(e), false)
	t.notifyCaller(e)
	return e.outcome(shard.OK, false)
}

func (t *Tasks) addApproval(x *Txn, by string) {
	if len(x.Consents()) == 0 {
		x.ApproverCreators = nil
	}
	x.Approvals = append(x.Approvals, Approval{By: by, Millis: t.now})
	x.ApproverCreators = lists.Union(x.ApproverCreators, t.journal.Caller.Creators...)
}

func (t *Tasks) hold(c *Hold) shard.Outcome {
	if c.Approvers == 0 || c.Approvers > MaxApprovers || max(len(c.Rule), len(c.Pack)) > wire.MaxNameBytes {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: fmt.Sprintf("the number of approvers must be 1 to %d, and names must not exceed the length limit", MaxApprovers)}
	}
	i, e := t.find(c.ID)
	switch {
	case e == nil:
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	case e.x == nil || int(c.Approvers) <= t.approvals(e.x):
		return e.outcome(shard.NotDue, false)
	}
	waits := e.state == shard.StateAwaitingApproval || e.state == shard.StateSubmitted
	if e.state != shard.StateReady && (!waits || c.Approvers <= e.x.Terms.Approvers) {
		return e.outcome(shard.NotDue, false)
	}
	e.x.Terms.Approvers, e.x.Terms.Rule, e.x.Terms.Pack = max(c.Approvers, e.x.Terms.Approvers), c.Rule, c.Pack
	t.rec = shard.Record{Verb: shard.VerbHold, Detail: wire.Cut(c.Rule, wire.MaxDetailBytes)}
	if waits { // already waiting; only the required count changes
		e.updated = t.now
		t.touch(i, e)
		t.record(e, e.state, e.state)
		return e.outcome(shard.OK, false)
	}
	t.move(i, e, t.waitingState(e), false)
	return e.outcome(shard.OK, false)
}

// Consent records a person's approval of a ready task that does not require one. In a fleet that
// limits some agents to approved tasks, any agent may then take the task. The task's state and
// lease do not change.
//
//codec:text Reason
type Consent struct {
	ID     shard.TaskID
	By     string
	Digest [32]byte // hash of the reviewed request; zero: not checked
	Reason string
}

func (t *Tasks) consent(c *Consent) shard.Outcome {
	if c.By == "" || len(c.By) > wire.MaxNameBytes || len(c.Reason) > wire.MaxErrorBytes {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the approver name is missing, or the name or the reason is too long"}
	}
	i, e := t.find(c.ID)
	if e == nil {
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	}
	t.rec = shard.Record{Actor: c.By, Approver: c.By, RequestDigest: c.Digest, Detail: shard.VerbApprove}
	switch {
	case e.state != shard.StateReady:
		return t.recordRejection(e, shard.BadState)
	case c.Digest != [32]byte{} && c.Digest != e.request:
		return t.recordRejection(e, shard.DigestMismatch)
	case t.same(c.By, e.submitter()):
		return t.recordRejection(e, shard.SelfApproval)
	case e.x != nil && (t.approvedBy(e, c.By) || t.approvedByCreator(e)):
		return t.recordRejection(e, shard.AlreadyApproved)
	}
	if e.x == nil {
		e.x = new(Txn)
	}
	t.addApproval(e.x, c.By)
	e.updated = t.now
	t.touch(i, e)
	t.rec = shard.Record{Verb: shard.VerbApprove, Actor: c.By, Approver: c.By, RequestDigest: e.request, Detail: t.reason(e, c.Reason)}
	t.record(e, e.state, e.state)
	t.emitEvent(e, e.state, "", false)
	t.events[len(t.events)-1].Consent = true
	return e.outcome(shard.OK, false)
}

// same is SameActor, except that format 1 compares names exactly.
func (t *Tasks) same(a, b string) bool {
	return a == b || t.journal.Rules >= shard.Format2 && shard.SameActor(a, b)
}

// approvedBy reports whether the named actor approved the task.
func (t *Tasks) approvedBy(e *entry, name string) bool {
	for i := range e.x.Approvals {
		if t.same(e.x.Approvals[i].By, name) {
			return true
		}
	}
	return false
}
