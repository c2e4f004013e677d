package ledger

import "slices"

// AnyVerifier as [Terms.Verifier] lets any person resolve the task.
const AnyVerifier = "*"

// Verifiable reports whether a hook or a person can establish if the effect happened.
func (m *Terms) Verifiable() bool { return m.Verify.Declared() || m.Verifier != "" }

// Format returns the oldest ledger format that supports the terms.
func (m *Terms) Format() uint8 {
	switch {
	case m.Verifier != "" || m.AttemptMillis != 0 || m.Limit != nil || m.Salt != [16]byte{}:
		return Format3
	case len(m.Gate) > 0:
		return Format2
	}
	return Format1
}

// Inquiry is the state of an unknown outcome: which evidence counts, and how the task
// continues if the effect did not happen. It is zero before format 3.
type Inquiry struct {
	// ActiveMillis is the time until which the holder may still perform the effect.
	// A "no" from a verification that could start earlier is not evidence.
	ActiveMillis int64
	RetryMillis  int64    // earliest start of the next attempt
	Observed     Observed // the holder's report; 0 if it made none
	NoRetry      bool     // the holder ruled out another attempt
	Uncounted    bool     // the attempt does not count against the retry policy
	Restored     bool     // the backup shows no holder, but there may have been one since
	Happened     bool     // the effect happened at least in part, so the holder cannot deny it
}

func (q *Inquiry) append(dst []byte) []byte {
	dst = append(appendInt(appendInt(dst, q.ActiveMillis), q.RetryMillis), uint8(q.Observed))
	return appendBool(appendBool(appendBool(appendBool(dst, q.NoRetry), q.Uncounted), q.Restored), q.Happened)
}

func (q *Inquiry) read(r *reader) {
	q.ActiveMillis, q.RetryMillis, q.Observed = r.int(), r.int(), Observed(r.u8())
	q.NoRetry, q.Uncounted, q.Restored, q.Happened = r.bool(), r.bool(), r.bool(), r.bool()
	if r.err == nil && (*q == Inquiry{} || q.Observed > ObservedRelease) {
		r.fail("invalid inquiry")
	}
}

// mayStillAct records that a lease ends early, possibly without its holder knowing. Renewals are
// not in the log, so it assumes that the lease was just renewed.
func (t *Tasks) mayStillAct(e *entry) {
	if t.journal.rules >= Format3 {
		e.x.Inquiry.ActiveMillis = t.now + min(max(e.leaseMs, e.x.HeldMillis, t.pins.holdOf(e.id)), maxDelayMillis)
	}
}

// knownToHaveHappened stops the verification of an effect that is known to have happened, although
// its result is not accepted yet.
func (t *Tasks) knownToHaveHappened(e *entry) {
	e.x.Asked, e.x.Inquiry.Happened = true, t.journal.rules >= Format3
}

// verifyAfterLease records a premature "no" and schedules another verification for the time when
// the holder can no longer act. The caller sets t.rec.
func (t *Tasks) verifyAfterLease(i uint32, e *entry) {
	t.rec.Detail += ", but the lease has not expired"
	t.record(e, e.state, e.state)
	e.x.Verify = t.hookAt(e, RoleVerify, &e.x.Terms.Verify, e.x.Inquiry.ActiveMillis)
	t.touch(i, e)
}

// mayResolve reports whether a person may resolve a task.
func (t *Tasks) mayResolve(e *entry, person string) bool {
	named := e.x.Terms.Verifier
	return e.state != StateUnknown || named == "" || named == AnyVerifier || t.same(named, person)
}

// awaitAgain subscribes to the dependencies of a task that ignored them while it was unknown.
func (t *Tasks) awaitAgain(e *entry) {
	if e.state != StateSubmitted {
		e.x.Waits = nil
	}
	for _, id := range slices.Clone(e.x.Waits) {
		t.await(e, id)
	}
}

// ResolveAttempt is a [Resolve] that names the attempt it is about, so that a delayed
// duplicate cannot resolve a later one. Since format 3.
type ResolveAttempt struct {
	Resolve
	Epoch uint64
}

func (*ResolveAttempt) kind() kind { return kindResolveAttempt }

// Append implements Command.
func (c *ResolveAttempt) Append(dst []byte) []byte {
	return appendUint(c.appendFields(appendHead(dst, kindResolveAttempt)), c.Epoch)
}

func (c *ResolveAttempt) read(r *reader) {
	c.Resolve.read(r)
	c.Epoch = r.uint()
}

func (t *Tasks) resolveAttempt(c *ResolveAttempt) Outcome {
	if _, e := t.find(c.ID); e != nil && e.epoch != c.Epoch {
		t.rec = Record{Actor: cut(c.By, maxNameBytes), Epoch: c.Epoch, Detail: VerbResolve}
		return t.recordRejection(e, StaleLease)
	}
	return t.resolve(&c.Resolve)
}
