package task

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/internal/rawjson"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// endedAfterLease reports whether the task finished unsuccessfully after at least one lease, and so may have
// left an effect to undo.
func (e *entry) endedAfterLease() bool {
	return e.epoch > 0 && (e.state == shard.StateFailed || e.state == shard.StateTimedOut || e.state == shard.StateCancelled)
}

// hooksOf returns the verify, rollback and check tasks of e that still exist. open reports whether
// any of them is unfinished.
func (t *Tasks) hooksOf(e *entry) (hooks []shard.TaskID, open bool) {
	if e.x == nil || e.x.Role != RoleNone {
		return nil, false
	}
	return t.hooksIn(e.x, RoleVerify, RoleRollback, RoleCheck)
}

func (t *Tasks) hooksIn(x *Txn, roles ...Role) (hooks []shard.TaskID, open bool) {
	for _, role := range roles {
		id := x.hook(role)
		for round := uint32(0); !id.IsZero() && round < x.Rounds; round++ {
			_, h := t.find(id)
			if h == nil || h.x == nil {
				break
			}
			hooks, open = append(hooks, id), open || !h.state.Terminal()
			id = h.x.hook(role)
			if role == RoleRollback { // a named gate has the rollback's result checked, and an undo task may be an effect
				checks, running := t.hooksIn(h.x, RoleCheck, RoleVerify)
				hooks, open = append(hooks, checks...), open || running
			}
		}
	}
	return hooks, open
}

// hook returns a task's latest hook task of the given role. For a hook task, it returns the
// previous one.
func (x *Txn) hook(role Role) shard.TaskID {
	switch role {
	case RoleVerify:
		return x.Verify
	case RoleCheck:
		return x.Check
	}
	return x.Rollback
}

// awaited reports whether a task's outcome still matters. A hook task matters only while its parent
// task waits for it.
func (t *Tasks) awaited(e *entry) bool {
	if e.x == nil || e.x.Role != RoleVerify && e.x.Role != RoleRollback && e.x.Role != RoleCheck {
		return true
	}
	_, of := t.find(e.x.Of)
	if of == nil || of.x == nil || of.x.hook(e.x.Role) != e.id {
		return false
	}
	switch e.x.Role {
	case RoleVerify:
		return of.state == shard.StateUnknown
	case RoleCheck:
		return of.state == shard.StateUnknown || of.state == shard.StateSubmitted && slices.Contains(of.x.Waits, e.id)
	}
	return of.state == shard.StateRollingBack || of.x.Stuck
}

// dropUndo cancels e's retried rollback task before a person resolves e. It returns false if the
// rollback task is running.
func (t *Tasks) dropUndo(e *entry) bool {
	i, u := t.find(e.x.Rollback)
	switch {
	case u == nil || u.state.Terminal():
		return true
	case u.state == shard.StateRunning:
		return false
	}
	u.close()
	u.notBefore = 0
	t.setError(u, cause.Superseded, "someone settled it")
	t.rec = shard.Record{Verb: shard.VerbCancel, Detail: u.err}
	t.move(i, u, shard.StateCancelled, false)
	return true
}

// Rollback requests that a task's effect be undone. A person or the task's saga sends it.
//
//codec:text Reason
type Rollback struct {
	ID         shard.TaskID
	By, Reason string
	Saga       shard.TaskID // zero: requested by a person
}

// rollback applies a request to undo a task's effect.
func (t *Tasks) rollback(c *Rollback) shard.Outcome {
	if max(len(c.By), len(c.Reason)) > wire.MaxErrorBytes || len(c.By) > wire.MaxNameBytes || c.By == "" {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the caller name is missing, or the name or the reason is too long"}
	}
	if !c.Saga.IsZero() {
		if c.Reason == historyLost && t.journal.Rules >= shard.Format4 {
			t.alreadyUndone(c)
		}
		o, over := t.undoStep(c.ID, c.Saga, c.By)
		if over {
			t.notifySaga(c.Saga, c.ID, o.State, o.Code == shard.Irreversible && o.State == shard.StateFailed)
		}
		return o
	}
	i, e := t.find(c.ID)
	if e == nil {
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	}
	t.rec = shard.Record{Actor: c.By, Detail: shard.VerbRollback}
	switch {
	case e.state == shard.StateRollingBack || e.state == shard.StateRolledBack, e.awaitsUndo() && !e.stuck():
		return e.outcome(shard.OK, true)
	case e.undoesOnRequest():
		if i == 0 {
			i, e = t.keep(e)
		}
		t.undoSteps(i, e, c.By, t.reason(e, c.Reason))
		return e.outcome(shard.OK, false)
	case e.x == nil || !e.x.Terms.Rollback.Declared() || e.ended == endErased: // erasing deletes the rollback's input
		return t.recordRejection(e, shard.Irreversible)
	case e.x.Stuck || e.state != shard.StateCompleted && e.state != shard.StateUnknown && !e.endedAfterLease(), t.hasNothingToUndo(e):
		return t.recordRejection(e, shard.BadState)
	}
	if i == 0 {
		i, e = t.keep(e)
	}
	t.undo(i, e, c.By, t.reason(e, c.Reason))
	return e.outcome(shard.OK, false)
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
	t.rec = shard.Record{Verb: shard.VerbRollback, Actor: by, Agent: e.agent, Epoch: e.epoch, Detail: t.recordText(reason)}
	t.move(i, e, shard.StateRollingBack, false)
	e.x.Rollback = t.hookAt(e, RoleRollback, &e.x.Terms.Rollback, notBefore)
}

// hook creates the verify or rollback task for e. The new task's context describes e.
func (t *Tasks) hook(e *entry, role Role) shard.TaskID {
	if role == RoleRollback {
		return t.hookAt(e, role, &e.x.Terms.Rollback, 0)
	}
	return t.hookAt(e, role, &e.x.Terms.Verify, 0)
}

// hookAt creates a hook's task that starts no sooner than notBefore.
func (t *Tasks) hookAt(e *entry, role Role, h *Hook, notBefore int64) shard.TaskID {
	x := e.x
	v, err := decodeSpec(e.spec)
	if err != nil {
		panic(fmt.Sprintf("ledger: invariant: task %s in memory: %v", e.id, err))
	}
	x.Rounds++
	id := t.hookID(e.id, x.Rounds)
	s := Spec{Fleet: v.Fleet, Action: h.Action, Target: h.Target, Description: role.String() + " of " + e.id.String(), Input: h.Input,
		Context: t.hookContext(e, role, &v), Priority: t.hookPriority(e), Guarantee: shard.AtLeastOnce, LeaseMillis: h.LeaseMillis, Session: v.Session,
		Key: fmt.Sprintf("%s-%s-%d", role, e.id, e.epoch), Parent: e.id, SubmittedBy: "ledger", Provenance: t.hookProvenance(e, &v),
		Retry: RetryPolicy{MaxRetries: h.MaxRetries, InitialDelayMillis: 1000, MaxDelayMillis: 60_000}}
	if s.LeaseMillis == 0 {
		s.LeaseMillis = e.leaseMs
	}
	if role == RoleVerify && x.Rounds > 1 && t.journal.Rules >= shard.Format3 {
		s.Key += fmt.Sprintf("-%d", x.Rounds) // a new key, so that a verifier cannot return a cached answer
	}
	hook := &Txn{Role: role, Of: e.id, Terms: Terms{Salt: x.Terms.Salt}}
	if t.journal.Rules >= shard.Format4 {
		hook.Terms.Classification = x.Terms.Classification
	}
	switch role { // link to the previous hook task of this role
	case RoleVerify:
		hook.Verify = x.Verify
	case RoleCheck:
		hook.Check, hook.Approvals = x.Check, t.authors(e, h)
		hook.Next = uint32(len(hook.Approvals) - 1)
	default:
		hook.Rollback = x.Rollback
	}
	t.createHook(id, &s, hook, notBefore)
	return id
}

// hookPriority returns the priority of e's hooks, which must not wait behind tasks that e has overtaken.
func (t *Tasks) hookPriority(e *entry) Priority {
	if t.journal.Rules < shard.Format5 {
		return PriorityHigh
	}
	return max(e.priority, PriorityHigh)
}

// createHook stores a new hook task.
func (t *Tasks) createHook(id shard.TaskID, s *Spec, x *Txn, notBefore int64) (uint32, *entry) {
	i, p := t.keep(&entry{id: id, class: t.names.class([]byte(s.Fleet), []byte(s.Action), []byte(s.Target)), spec: s.Append(nil),
		request: RequestHash(s), created: t.now, notBefore: notBefore, leaseMs: s.LeaseMillis, priority: s.Priority, guarantee: s.Guarantee,
		x: x, flags: flagRelated | t.formatFlag()})
	t.storeSpecFields(p)
	t.rec = shard.Record{Verb: shard.VerbSubmit, Actor: s.SubmittedBy, RequestDigest: p.request, Detail: s.Description}
	t.move(i, p, t.waitingState(p), false)
	return i, p
}

// hookID returns an unused task ID that is the same on every replica.
func (t *Tasks) hookID(of shard.TaskID, round uint32) shard.TaskID {
	h := sha256.Sum256(binary.BigEndian.AppendUint32(of[:len(of):len(of)], round))
	for n := binary.BigEndian.Uint64(h[:]); ; n++ {
		id := shard.NewTaskID(t.shard, t.now, n)
		if _, e := t.find(id); e == nil {
			return id
		}
	}
}

// hookContext returns the JSON context for a hook task of e.
func (t *Tasks) hookContext(e *entry, role Role, s *Spec) []byte {
	b := rawjson.Append([]byte(`{"`), role.String()+`":`, "")
	b = rawjson.AppendQuoted(b, e.id.String())
	key := s.Key
	if t.journal.Rules >= shard.Format7 {
		key = shard.PlainKey(key)
	}
	for _, f := range []struct{ name, value string }{{"action", s.Action}, {"target", s.Target}, {"idempotency_key", key}, {"agent_id", e.agent}} {
		b = rawjson.AppendQuoted(rawjson.Append(b, `,"`, f.name+`":`), f.value)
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
			b = append(rawjson.Append(b, `,"`, f.name+`":`), f.value...)
		}
	}
	return append(b, '}')
}

// rollbackFinished applies the outcome of a finished rollback task.
func (t *Tasks) rollbackFinished(u *entry) {
	i, e := t.find(u.x.Of)
	if e == nil || e.x == nil || e.x.Rollback != u.id || e.state != shard.StateRollingBack && !e.x.Stuck {
		return
	}
	if u.state != shard.StateCompleted && e.x.Stuck {
		return // a retried rollback failed again
	}
	if i == 0 {
		i, e = t.keep(e)
	}
	t.rec = shard.Record{Verb: shard.VerbRolledBack, Agent: u.agent, Epoch: e.epoch, Detail: "by " + u.id.String(), ResultDigest: wire.Digest(t.resultOf(u))}
	if u.state == shard.StateCompleted {
		e.restoreError()
		t.setStuck(e, false)
		t.move(i, e, shard.StateRolledBack, false)
		return
	}
	t.setRollbackError(e, cause.RollbackFailed, u.err)
	t.rec.Detail = wire.Cut(fmt.Sprintf("rollback_failed: %s is %s: %s", u.id, u.state, t.errorDetail(u.err)), wire.MaxDetailBytes)
	t.setStuck(e, true)
	t.move(i, e, shard.StateFailed, false)
}

// Stuck returns the IDs of tasks with an unresolved failed rollback, in ascending order.
func (t *Tasks) Stuck() []shard.TaskID { return slices.Clone(t.stuck) }

// setStuck adds a task to the list of failed rollbacks, or removes it.
func (t *Tasks) setStuck(e *entry, on bool) {
	i, ok := slices.BinarySearchFunc(t.stuck, e.id, shard.TaskID.Compare)
	if e.x.Stuck = on; on == ok {
		return
	}
	if on {
		t.stuck = slices.Insert(slices.Clone(t.stuck), i, e.id)
	} else {
		t.stuck = slices.Delete(slices.Clone(t.stuck), i, i+1)
	}
	t.extras.add(prefixStuck, e.id)
}
