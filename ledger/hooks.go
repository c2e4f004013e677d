package ledger

import "slices"

// endedAfterLease reports whether the task finished unsuccessfully after at least one lease, and so may have
// left an effect to undo.
func (e *entry) endedAfterLease() bool {
	return e.epoch > 0 && (e.state == StateFailed || e.state == StateTimedOut || e.state == StateCancelled)
}

// hooksOf returns the verify, rollback and check tasks of e that still exist. open reports whether
// any of them is unfinished.
func (t *Tasks) hooksOf(e *entry) (hooks []TaskID, open bool) {
	if e.x == nil || e.x.Role != RoleNone {
		return nil, false
	}
	return t.hooksIn(e.x, RoleVerify, RoleRollback, RoleCheck)
}

func (t *Tasks) hooksIn(x *Txn, roles ...Role) (hooks []TaskID, open bool) {
	for _, role := range roles {
		id := x.hook(role)
		for round := uint32(0); !id.IsZero() && round < x.Rounds; round++ {
			_, h := t.find(id)
			if h == nil || h.x == nil {
				break
			}
			hooks, open = append(hooks, id), open || !h.state.Terminal()
			id = h.x.hook(role)
			if role == RoleRollback && !h.x.Check.IsZero() { // a named gate has the rollback's result checked
				checks, running := t.hooksIn(h.x, RoleCheck)
				hooks, open = append(hooks, checks...), open || running
			}
		}
	}
	return hooks, open
}

// hook returns a task's latest hook task of the given role. For a hook task, it returns the
// previous one.
func (x *Txn) hook(role Role) TaskID {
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
		return of.state == StateUnknown
	case RoleCheck:
		return of.state == StateUnknown || of.state == StateSubmitted && slices.Contains(of.x.Waits, e.id)
	}
	return of.state == StateRollingBack || of.x.Stuck
}

// dropUndo cancels e's retried rollback task before a person resolves e. It returns false if the
// rollback task is running.
func (t *Tasks) dropUndo(e *entry) bool {
	i, u := t.find(e.x.Rollback)
	switch {
	case u == nil || u.state.Terminal():
		return true
	case u.state == StateRunning:
		return false
	}
	u.close()
	u.notBefore, u.err = 0, "someone settled it"
	t.rec = Record{Verb: VerbCancel, Detail: u.err}
	t.move(i, u, StateCancelled, false)
	return true
}
