package ledger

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
	case e.x != nil && t.approvedBy(e, c.By):
		return t.recordRejection(e, AlreadyApproved)
	}
	if e.x == nil {
		e.x = new(Txn)
	}
	e.x.Approvals = append(e.x.Approvals, Approval{By: c.By, Millis: t.now})
	e.updated = t.now
	t.touch(i, e)
	t.rec = Record{Verb: VerbApprove, Actor: c.By, Approver: c.By, RequestDigest: e.request, Detail: t.reason(e, c.Reason)}
	t.record(e, e.state, e.state)
	t.emitEvent(e, e.state, "", false)
	t.events[len(t.events)-1].Consent = true
	return e.outcome(OK, false)
}
