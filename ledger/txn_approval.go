package ledger

import (
	"fmt"
	"slices"
)

// Decide approves or rejects a task that is awaiting approval.
type Decide struct {
	ID     TaskID
	By     string
	Digest [32]byte // hash of the reviewed request; zero: not checked
	Reject bool
	Reason string
}

func (*Decide) kind() kind { return kindDecide }

// Append implements Command.
func (c *Decide) Append(dst []byte) []byte {
	dst = appendString(append(appendHead(dst, kindDecide), c.ID[:]...), c.By)
	return appendString(appendBool(appendHash(dst, &c.Digest), c.Reject), c.Reason)
}

func (c *Decide) read(r *reader) {
	r.fixed(c.ID[:])
	c.By = r.string()
	r.hash(&c.Digest)
	c.Reject, c.Reason = r.bool(), r.text()
}

// Hold makes a task require more approvals, because of a rule added after the task was declared.
type Hold struct {
	ID         TaskID
	Approvers  uint32
	Rule, Pack string
}

func (*Hold) kind() kind { return kindHold }

// Append implements Command.
func (c *Hold) Append(dst []byte) []byte {
	dst = appendUint(append(appendHead(dst, kindHold), c.ID[:]...), uint64(c.Approvers))
	return appendString(appendString(dst, c.Rule), c.Pack)
}

func (c *Hold) read(r *reader) {
	r.fixed(c.ID[:])
	c.Approvers, c.Rule, c.Pack = r.uint32(), r.string(), r.string()
}

// applyDecision applies one person's approval or rejection.
func (t *Tasks) applyDecision(c *Decide) Outcome {
	if c.By == "" || len(c.By) > maxNameBytes || len(c.Reason) > maxErrorBytes {
		return Outcome{Code: Invalid, ID: c.ID, Detail: "the approver name is missing, or the name or the reason is too long"}
	}
	i, e := t.find(c.ID)
	if e == nil {
		return Outcome{Code: NotFound, ID: c.ID}
	}
	verb := VerbApprove
	if c.Reject {
		verb = VerbReject
	}
	t.rec = Record{Actor: c.By, Approver: c.By, RequestDigest: c.Digest, Detail: verb}
	switch {
	case e.x == nil || e.state != StateAwaitingApproval:
		return t.recordRejection(e, BadState)
	case e.deadline > 0 && e.deadline <= t.now:
		return t.recordRejection(e, DeadlinePassed)
	case c.Digest != [32]byte{} && c.Digest != e.request:
		return t.recordRejection(e, DigestMismatch)
	case len(e.x.Terms.Allowed) > 0 && !slices.Contains(e.x.Terms.Allowed, c.By):
		return t.recordRejection(e, NotApprover)
	case !c.Reject && (t.same(c.By, e.submitter()) || e.x.Terms.Self && t.same(c.By, e.agent)):
		return t.recordRejection(e, SelfApproval)
	case !c.Reject && (t.approvedBy(e, c.By) || t.approvedByCreator(e)):
		return t.recordRejection(e, AlreadyApproved)
	}
	t.rec = Record{Verb: verb, Actor: c.By, Approver: c.By, RequestDigest: e.request, Detail: t.reason(e, c.Reason)}
	if c.Reject {
		e.err = "rejected by " + c.By
		if c.Reason != "" {
			e.err += ": " + c.Reason
		}
		t.move(i, e, StateCancelled, false)
		return e.outcome(OK, false)
	}
	t.addApproval(e.x, c.By)
	t.move(i, e, t.waitingState(e), false)
	return e.outcome(OK, false)
}

func (t *Tasks) addApproval(x *Txn, by string) {
	if len(x.Consents()) == 0 {
		x.ApproverCreators = nil
	}
	x.Approvals = append(x.Approvals, Approval{By: by, Millis: t.now})
	x.ApproverCreators = union(x.ApproverCreators, t.journal.caller.Creators...)
}

func (t *Tasks) hold(c *Hold) Outcome {
	if c.Approvers == 0 || c.Approvers > MaxApprovers || max(len(c.Rule), len(c.Pack)) > maxNameBytes {
		return Outcome{Code: Invalid, ID: c.ID, Detail: fmt.Sprintf("the number of approvers must be 1 to %d, and names must not exceed the length limit", MaxApprovers)}
	}
	i, e := t.find(c.ID)
	switch {
	case e == nil:
		return Outcome{Code: NotFound, ID: c.ID}
	case e.x == nil || int(c.Approvers) <= t.approvals(e.x):
		return e.outcome(NotDue, false)
	}
	waits := e.state == StateAwaitingApproval || e.state == StateSubmitted
	if e.state != StateReady && (!waits || c.Approvers <= e.x.Terms.Approvers) {
		return e.outcome(NotDue, false)
	}
	e.x.Terms.Approvers, e.x.Terms.Rule, e.x.Terms.Pack = max(c.Approvers, e.x.Terms.Approvers), c.Rule, c.Pack
	t.rec = Record{Verb: VerbHold, Detail: cut(c.Rule, maxDetailBytes)}
	if waits { // already waiting; only the required count changes
		e.updated = t.now
		t.touch(i, e)
		t.record(e, e.state, e.state)
		return e.outcome(OK, false)
	}
	t.move(i, e, t.waitingState(e), false)
	return e.outcome(OK, false)
}

const kindConsent kind = 134

// Consent records a person's approval of a ready task that does not require one. In a fleet that
// limits some agents to approved tasks, any agent may then take the task. The task's state and
// lease do not change.
type Consent struct {
	ID     TaskID
	By     string
	Digest [32]byte // hash of the reviewed request; zero: not checked
	Reason string
}

func (*Consent) kind() kind { return kindConsent }

// Append implements Command.
func (c *Consent) Append(dst []byte) []byte {
	dst = appendString(append(appendHead(dst, kindConsent), c.ID[:]...), c.By)
	return appendString(append(dst, c.Digest[:]...), c.Reason)
}

func (c *Consent) read(r *reader) {
	r.fixed(c.ID[:])
	c.By = r.string()
	r.fixed(c.Digest[:])
	c.Reason = r.text()
}

func (t *Tasks) consent(c *Consent) Outcome {
	if c.By == "" || len(c.By) > maxNameBytes || len(c.Reason) > maxErrorBytes {
		return Outcome{Code: Invalid, ID: c.ID, Detail: "the approver name is missing, or the name or the reason is too long"}
	}
	i, e := t.find(c.ID)
	if e == nil {
		return Outcome{Code: NotFound, ID: c.ID}
	}
	t.rec = Record{Actor: c.By, Approver: c.By, RequestDigest: c.Digest, Detail: VerbApprove}
	switch {
	case e.state != StateReady:
		return t.recordRejection(e, BadState)
	case c.Digest != [32]byte{} && c.Digest != e.request:
		return t.recordRejection(e, DigestMismatch)
	case t.same(c.By, e.submitter()):
		return t.recordRejection(e, SelfApproval)
	case e.x != nil && (t.approvedBy(e, c.By) || t.approvedByCreator(e)):
		return t.recordRejection(e, AlreadyApproved)
	}
	if e.x == nil {
		e.x = new(Txn)
	}
	t.addApproval(e.x, c.By)
	e.updated = t.now
	t.touch(i, e)
	t.rec = Record{Verb: VerbApprove, Actor: c.By, Approver: c.By, RequestDigest: e.request, Detail: t.reason(e, c.Reason)}
	t.record(e, e.state, e.state)
	t.emitEvent(e, e.state, "", false)
	t.events[len(t.events)-1].Consent = true
	return e.outcome(OK, false)
}

// SameActor reports whether two names refer to the same person or agent. It ignores ASCII case. An
// unnamed agent acts as user@host, so "user" matches "user@host". The same user on two different
// hosts does not match.
func SameActor(a, b string) bool {
	if len(a) > len(b) {
		a, b = b, a
	}
	for i := range len(a) {
		if lowerASCII(a[i]) != lowerASCII(b[i]) || a[i] == '@' && len(a) < len(b) {
			return false
		}
	}
	return len(a) == len(b) || a != "" && b[len(a)] == '@'
}

// lowerASCII lower-cases ASCII letters only. Unicode tables change between Go releases, and
// replicas must agree.
func lowerASCII(c byte) byte {
	if c >= 'A' && c <= 'Z' {
		return c + 'a' - 'A'
	}
	return c
}

// same is SameActor, except that format 1 compares names exactly.
func (t *Tasks) same(a, b string) bool {
	return a == b || t.journal.rules >= Format2 && SameActor(a, b)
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
