package ledger

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
)

// This file handles tasks whose agent disappeared during an attempt. An exactly_once task stays
// unknown until one of these resolves it, in order of preference: a late report from the agent, the
// verify hook, a rollback, or a person.

// expireLogged expires a replicated lease.
func (t *Tasks) expireLogged(i uint32, e *entry, c *Expire) Outcome {
	if e.state != StateRunning || c.Epoch != e.epoch || c.Agent != e.agent {
		return e.outcome(NotDue, false)
	}
	t.rec = Record{Verb: VerbExpire, Agent: c.Agent, Epoch: c.Epoch, Detail: c.Reason.String()}
	if e.guarantee == ExactlyOnce {
		if c.Reason != ReasonLeaseExpired {
			t.mayStillAct(e)
		}
		return t.markUnknown(i, e, c.Reason.String())
	}
	t.endAttempt(e, c.Agent, c.Epoch, endExpired)
	e.err = c.Reason.String()
	t.failed(i, e, t.afterFailure(e, true), false)
	return e.outcome(OK, false)
}

// rollBackStarted starts the rollback of a task that was started and no longer has a holder. The caller
// sets t.rec.
func (t *Tasks) rollBackStarted(i uint32, e *entry, settled bool) {
	e.x.Undo, e.notBefore = false, 0
	t.move(i, e, StateRollingBack, settled)
	e.x.Rollback = t.hook(e, RoleRollback)
}

// doubted applies the holder's report that the outcome is unknown.
func (t *Tasks) doubted(c *Doubt) Outcome {
	if t.journal.rules >= Format3 {
		return t.attemptEnded(&EndAttempt{Observed: ObservedUnknown,
			Fail: Fail{ID: c.ID, Agent: c.Agent, Epoch: c.Epoch, Error: c.Reason, Retryable: true, Node: c.Node}})
	}
	if len(c.Reason) > maxErrorBytes {
		return Outcome{Code: Invalid, ID: c.ID, Detail: "the reason is too long"}
	}
	i, e, o := t.checkClaim(c.ID, claim{verb: VerbDoubt, agent: c.Agent, node: c.Node, epoch: c.Epoch})
	switch {
	case e == nil:
		return o
	case e.state == StateUnknown:
		return e.outcome(OK, true)
	}
	t.rec = Record{Verb: VerbDoubt, Agent: c.Agent, Actor: c.Node, Epoch: c.Epoch, Detail: t.errorDetail(c.Reason)}
	if e.guarantee == ExactlyOnce {
		return t.markUnknown(i, e, c.Reason)
	}
	t.endAttempt(e, c.Agent, c.Epoch, endFailed)
	e.err = c.Reason
	t.failed(i, e, t.afterFailure(e, true), true)
	return e.outcome(OK, false)
}

// markUnknown moves a running task to unknown. The caller sets t.rec.
func (t *Tasks) markUnknown(i uint32, e *entry, reason string) Outcome {
	e.err = reason
	t.move(i, e, StateUnknown, false)
	t.inquire(i, e)
	return e.outcome(OK, false)
}

// inquire starts the verify hook or the automatic rollback of an unknown task. If neither applies,
// the task waits for its agent or a person.
func (t *Tasks) inquire(i uint32, e *entry) {
	x := e.x
	switch {
	case x.Terms.Verify.Declared() && !x.Asked:
		x.Asked = true
		x.Verify = t.hook(e, RoleVerify)
		t.touch(i, e)
	case x.Terms.Rollback.Declared() && x.Terms.OnUnknown && !x.Inquiry.Restored: // after a restore, there is no evidence that the task started
		t.undo(i, e, "", "nobody can tell whether it happened")
	}
}

// settle clears the state of an unknown outcome and cancels any pending verify task.
func (t *Tasks) settle(e *entry) {
	if e.state == StateUnknown && !e.x.Verify.IsZero() {
		if i, v := t.find(e.x.Verify); v != nil && !v.state.Terminal() {
			if t.journal.rules >= Format3 {
				v.close()
				v.notBefore = 0
			}
			v.err = "the answer is known"
			t.rec = Record{Verb: VerbCancel, Detail: v.err}
			t.move(i, v, StateCancelled, false)
		}
	}
	e.x.Asked, e.x.Inquiry = false, Inquiry{}
}

// failed moves a task to its next state after a failed attempt. The caller sets t.rec.
func (t *Tasks) failed(i uint32, e *entry, to State, settled bool) {
	if e.x == nil {
		t.move(i, e, to, settled)
		return
	}
	rec := t.rec
	t.settle(e)
	t.rec = rec
	switch {
	case e.x.Undo && e.mayHaveEffect(), to == StateFailed && e.x.Terms.OnFailure && !e.x.Cancel && !e.x.Undo:
		t.rollBackStarted(i, e, settled)
		return
	case e.x.Cancel || e.x.Undo: // do not retry
		e.notBefore, to = 0, StateCancelled
	}
	t.move(i, e, to, settled)
}

// happened completes an unknown task whose effect did happen. The caller sets t.rec.
func (t *Tasks) happened(i uint32, e *entry, result []byte) {
	rec, q := t.rec, e.x.Inquiry
	t.settle(e)
	t.rec = rec
	if e.open() {
		t.endAttempt(e, e.agent, e.epoch, q.Observed.ending())
	}
	if q.Restored {
		e.x.Waits = nil
	}
	t.setResult(e, clone(result))
	e.err, e.notBefore = "", 0
	t.rec.ResultDigest = digest(result)
	t.move(i, e, StateCompleted, false)
	if e.x.Undo {
		t.undo(i, e, "", "its session is rolled back")
	}
}

// notDone retries or fails an unknown task whose effect did not happen. The caller sets t.rec.
func (t *Tasks) notDone(i uint32, e *entry) {
	t.nextAttempt(i, e, e.x.Inquiry, false)
}

// resolve applies a person's ruling.
func (t *Tasks) resolve(c *Resolve) Outcome {
	if c.By == "" || len(c.By) > maxNameBytes || c.Evidence == "" || len(c.Evidence) > maxErrorBytes || c.As == 0 || c.As >= resolutionEnd {
		return Outcome{Code: Invalid, ID: c.ID, Detail: "a resolution requires a caller name, an outcome (completed, not-done or rolled-back) and evidence, each within its size limit"}
	}
	i, e := t.find(c.ID)
	if e == nil {
		return Outcome{Code: NotFound, ID: c.ID}
	}
	stuck := e.x != nil && e.x.Stuck && e.state == StateFailed && c.As != ResolveNotDone
	t.rec = Record{Actor: c.By, Epoch: e.epoch, Detail: VerbResolve}
	if e.x == nil || e.state != StateUnknown && !stuck {
		return t.recordRejection(e, BadState)
	}
	if !t.mayResolve(e, c.By) {
		o := t.recordRejection(e, NotVerifier)
		o.Detail = e.x.Terms.Verifier
		return o
	}
	if i == 0 {
		i, e = t.keep(e)
	}
	if stuck && !t.dropUndo(e) {
		t.rec = Record{Actor: c.By, Epoch: e.epoch, Detail: VerbResolve}
		return t.recordRejection(e, BadState)
	}
	t.rec = Record{Verb: VerbResolve, Actor: c.By, Approver: c.By, Agent: e.agent, Epoch: e.epoch, Detail: c.As.String(), Evidence: c.Evidence}
	if t.journal.rules >= Format3 {
		t.rec.Evidence = t.note(e, cut(Redact(c.Evidence), maxEvidenceBytes))
	}
	if t.journal.format == recordVersion1 {
		t.rec.Detail = cut(c.As.String()+": "+c.Evidence, maxDetailBytes)
	}
	if stuck {
		t.setStuck(e, false)
	}
	switch c.As {
	case ResolveCompleted:
		if len(c.Result) == 0 && e.gated() { // accept the agent's result
			c.Result = t.resultOf(e)
		}
		t.happened(i, e, c.Result)
	case ResolveNotDone:
		t.notDone(i, e)
	default:
		rec := t.rec
		t.settle(e)
		t.rec = rec
		e.close()
		e.err, e.notBefore = "", 0
		t.move(i, e, StateRolledBack, false)
	}
	return e.outcome(OK, false)
}

// rollback applies a request to undo a task's effect.
func (t *Tasks) rollback(c *Rollback) Outcome {
	if max(len(c.By), len(c.Reason)) > maxErrorBytes || len(c.By) > maxNameBytes || c.By == "" {
		return Outcome{Code: Invalid, ID: c.ID, Detail: "the caller name is missing, or the name or the reason is too long"}
	}
	if !c.Saga.IsZero() {
		o, over := t.undoStep(c.ID, c.Saga, c.By)
		if over {
			t.notifySaga(c.Saga, c.ID, o.State, o.Code == Irreversible && o.State == StateFailed)
		}
		return o
	}
	i, e := t.find(c.ID)
	if e == nil {
		return Outcome{Code: NotFound, ID: c.ID}
	}
	t.rec = Record{Actor: c.By, Detail: VerbRollback}
	switch {
	case e.state == StateRollingBack || e.state == StateRolledBack:
		return e.outcome(OK, true)
	case e.x == nil || !e.x.Terms.Rollback.Declared() || e.ended == endErased: // erasing deletes the rollback's input
		return t.recordRejection(e, Irreversible)
	case e.x.Stuck || e.state != StateCompleted && e.state != StateUnknown && !e.endedAfterLease():
		return t.recordRejection(e, BadState)
	}
	if i == 0 {
		i, e = t.keep(e)
	}
	t.undo(i, e, c.By, t.reason(e, c.Reason))
	return e.outcome(OK, false)
}

// undo starts the rollback of an in-memory task, if the task declares one.
func (t *Tasks) undo(i uint32, e *entry, by, reason string) {
	if !e.x.Terms.Rollback.Declared() {
		return
	}
	notBefore := e.x.Inquiry.ActiveMillis // the rollback must not overtake the effect
	t.settle(e)
	e.close()
	e.x.Undo = false
	t.rec = Record{Verb: VerbRollback, Actor: by, Agent: e.agent, Epoch: e.epoch, Detail: t.recordText(reason)}
	t.move(i, e, StateRollingBack, false)
	e.x.Rollback = t.hookAt(e, RoleRollback, &e.x.Terms.Rollback, notBefore)
}

// hook creates the verify or rollback task for e. The new task's context describes e.
func (t *Tasks) hook(e *entry, role Role) TaskID {
	if role == RoleRollback {
		return t.hookAt(e, role, &e.x.Terms.Rollback, 0)
	}
	return t.hookAt(e, role, &e.x.Terms.Verify, 0)
}

// hookAt creates a hook's task that starts no sooner than notBefore.
func (t *Tasks) hookAt(e *entry, role Role, h *Hook, notBefore int64) TaskID {
	x := e.x
	v, err := decodeSpec(e.spec)
	if err != nil {
		panic(fmt.Sprintf("ledger: invariant: task %s in memory: %v", e.id, err))
	}
	x.Rounds++
	id := t.hookID(e.id, x.Rounds)
	s := Spec{Fleet: v.Fleet, Action: h.Action, Target: h.Target, Description: role.String() + " of " + e.id.String(), Input: h.Input,
		Context: t.hookContext(e, role, &v), Priority: PriorityHigh, Guarantee: AtLeastOnce, LeaseMillis: h.LeaseMillis, Session: v.Session,
		Key: fmt.Sprintf("%s-%s-%d", role, e.id, e.epoch), Parent: e.id, SubmittedBy: "ledger",
		Retry: RetryPolicy{MaxRetries: h.MaxRetries, InitialDelayMillis: 1000, MaxDelayMillis: 60_000}}
	if s.LeaseMillis == 0 {
		s.LeaseMillis = e.leaseMs
	}
	if role == RoleVerify && x.Rounds > 1 && t.journal.rules >= Format3 {
		s.Key += fmt.Sprintf("-%d", x.Rounds) // a new key, so that a verifier cannot return a cached answer
	}
	fresh := entry{id: id, class: t.names.class([]byte(s.Fleet), []byte(s.Action), []byte(s.Target)), spec: s.Append(nil),
		request: RequestHash(&s), created: t.now, notBefore: notBefore, leaseMs: s.LeaseMillis, priority: s.Priority, guarantee: s.Guarantee,
		x: &Txn{Role: role, Of: e.id, Terms: Terms{Salt: x.Terms.Salt}}, flags: flagRelated}
	switch role { // link to the previous hook task of this role
	case RoleVerify:
		fresh.x.Verify = x.Verify
	case RoleCheck:
		fresh.x.Check, fresh.x.Approvals = x.Check, t.authors(e)
		fresh.x.Next = uint32(len(fresh.x.Approvals) - 1)
	default:
		fresh.x.Rollback = x.Rollback
	}
	i, p := t.keep(&fresh)
	t.storeSpecFields(p)
	t.rec = Record{Verb: VerbSubmit, Actor: s.SubmittedBy, RequestDigest: p.request, Detail: s.Description}
	t.move(i, p, t.waitingState(p), false)
	return id
}

// hookID returns an unused task ID that is the same on every replica.
func (t *Tasks) hookID(of TaskID, round uint32) TaskID {
	h := sha256.Sum256(binary.BigEndian.AppendUint32(of[:len(of):len(of)], round))
	for n := binary.BigEndian.Uint64(h[:]); ; n++ {
		id := NewTaskID(t.shard, t.now, n)
		if _, e := t.find(id); e == nil {
			return id
		}
	}
}

// maxEchoBytes limits each of the input, result and snapshot copied into a hook's context. Larger
// values are omitted and must be read from the original task.
const maxEchoBytes = 64 << 10

// hookContext returns the JSON context for a hook task of e.
func (t *Tasks) hookContext(e *entry, role Role, s *Spec) []byte {
	b := appendJSON([]byte(`{"`), role.String()+`":`, "")
	b = appendQuoted(b, e.id.String())
	for _, f := range []struct{ name, value string }{{"action", s.Action}, {"target", s.Target}, {"idempotency_key", s.Key}, {"agent_id", e.agent}} {
		b = appendQuoted(appendJSON(b, `,"`, f.name+`":`), f.value)
	}
	b = fmt.Appendf(b, `,"epoch":%d`, e.epoch)
	snapshot := e.x.Snapshot
	if snapshot == nil {
		snapshot = e.x.Terms.Snapshot
	}
	for _, f := range []struct {
		name  string
		value []byte
	}{{"input", t.echoed(e, slotInput, s.Input)}, {"result", t.echoed(e, slotResult, e.result)}, {"snapshot", snapshot}} {
		if len(f.value) > 0 && len(f.value) <= maxEchoBytes {
			b = append(appendJSON(b, `,"`, f.name+`":`), f.value...)
		}
	}
	return append(b, '}')
}

// notifyFinished notifies the dependents, parent task and saga of a finished task. Apply calls it after the
// rest of the command has run.
func (t *Tasks) notifyFinished(id TaskID) {
	i, e := t.find(id)
	if e == nil || !e.state.Terminal() {
		return // the same command reopened the task
	}
	if e.steps != nil {
		t.stepsFinished(i, e)
	}
	x := e.x
	if x == nil {
		return
	}
	if watchers := x.Watchers; len(watchers) > 0 {
		x.Watchers = nil
		t.touch(i, e)
		for _, w := range watchers {
			t.notifyDependent(w, id, e.state)
		}
	}
	switch x.Role {
	case RoleVerify:
		t.verifyFinished(e)
	case RoleRollback:
		t.dropCheck(x)
		t.rollbackFinished(e)
	case RoleCheck:
		t.checkFinished(e)
	default:
		t.dropCheck(x)
	}
	if !x.Saga.IsZero() {
		t.notifySaga(x.Saga, id, e.state, x.Stuck)
	}
	if (e.state == StateFailed || e.state == StateTimedOut && e.epoch > 0) && x.Terms.OnFailureAll && !x.Stuck && x.Saga.IsZero() {
		t.sendToShard(t.shard, &SagaAsk{Fleet: e.class.fleet, Session: e.session(), Cause: id})
	}
}

func (e *entry) session() string {
	var v specView
	r := newReader(e.spec)
	v.read(&r)
	return string(v.session)
}

// verifyFinished applies the verdict of a finished verify task.
func (t *Tasks) verifyFinished(v *entry) {
	i, e := t.find(v.x.Of)
	if e == nil || e.state != StateUnknown || e.x.Verify != v.id {
		return
	}
	if t.journal.rules >= Format3 && e.x.Inquiry.Happened {
		return // the holder's result arrived first, and its gate decides
	}
	says, result, report := verdictUnknown, []byte(nil), t.resultOf(v)
	if v.state == StateCompleted {
		says, result = parseVerifyResult(report)
	}
	t.rec = Record{Verb: VerbVerified, Agent: v.agent, Epoch: e.epoch, Detail: v.id.String() + " says " + says.String(), ResultDigest: digest(report)}
	switch says {
	case verdictYes:
		t.happened(i, e, result)
	case verdictNo:
		if v.ready < e.x.Inquiry.ActiveMillis {
			t.verifyAfterLease(i, e)
			return
		}
		t.notDone(i, e)
	case verdictPartial:
		if e.x.Terms.Rollback.Declared() {
			t.undo(i, e, "", v.id.String()+" says that it happened in part")
			return
		}
		if t.journal.rules >= Format3 {
			t.knownToHaveHappened(e)
			t.touch(i, e)
		}
		fallthrough
	default:
		t.record(e, e.state, e.state)
		t.inquire(i, e)
	}
}

// rollbackFinished applies the outcome of a finished rollback task.
func (t *Tasks) rollbackFinished(u *entry) {
	i, e := t.find(u.x.Of)
	if e == nil || e.x == nil || e.x.Rollback != u.id || e.state != StateRollingBack && !e.x.Stuck {
		return
	}
	if u.state != StateCompleted && e.x.Stuck {
		return // a retried rollback failed again
	}
	if i == 0 {
		i, e = t.keep(e)
	}
	t.rec = Record{Verb: VerbRolledBack, Agent: u.agent, Epoch: e.epoch, Detail: "by " + u.id.String(), ResultDigest: digest(t.resultOf(u))}
	if u.state == StateCompleted {
		t.setStuck(e, false)
		t.move(i, e, StateRolledBack, false)
		return
	}
	e.err = cut("rollback_failed: "+u.err, maxErrorBytes)
	t.rec.Detail = cut(fmt.Sprintf("rollback_failed: %s is %s: %s", u.id, u.state, t.errorDetail(u.err)), maxDetailBytes)
	t.setStuck(e, true)
	t.move(i, e, StateFailed, false)
}
