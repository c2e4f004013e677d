package ledger

// restored revokes every lease of the old cluster. It raises each unfinished task's epoch to the
// floor, which fences out the old holder. Existing reservations last until they expire, and new
// ones get epochs above the floor.
//
// A running exactly_once task becomes unknown. Since format 3, so does every exactly_once task that
// could have run after the backup was taken.
func (t *Tasks) restored(c *ClusterRestored) Outcome {
	if detail := c.bad(); detail != "" {
		return Outcome{Code: Invalid, Detail: detail}
	}
	t.rec = Record{Verb: VerbClusterRestored, Detail: c.detail()}
	t.recordShard()
	t.booked.raise(c.EpochFloor)
	t.noteRestore()
	t.resetLimitsAfterRestore(c.Shards)
	t.askAgainAfterRestore()
	var affected []TaskID // handled after the loop, because new verify tasks would invalidate the cursor
	for w := t.order.from(TaskID{}); ; w.next() {
		it, ok := w.peek()
		if !ok {
			break
		}
		e := t.entryForUpdate(it.place)
		if e.state.Terminal() || e.epoch >= c.EpochFloor {
			continue
		}
		e.epoch = c.EpochFloor
		t.touch(it.place, e)
		if e.state == StateRunning || e.guarantee == ExactlyOnce && t.journal.rules >= Format3 {
			affected = append(affected, e.id)
		}
	}
	for _, id := range affected {
		switch i, e := t.find(id); {
		case e.state == StateRunning:
			t.interrupted(i, e)
		case e.guarantee != ExactlyOnce || t.journal.rules < Format3 || e.state.Terminal() || e.state == StateRollingBack:
		case e.state == StateUnknown: // it may have been resolved and started again
			t.mayStillAct(e)
		case e.notBefore <= t.now:
			t.mayHaveRun(i, e)
		}
	}
	return Outcome{}
}

// mayHaveRun marks as unknown an exactly_once task that was waiting when the backup was taken. If
// its effect did not happen, the task resumes waiting with its approvals, dependencies and attempts
// unchanged.
func (t *Tasks) mayHaveRun(i uint32, e *entry) {
	const reason = "it may have run after the restored backup was taken"
	e.ended, e.notBefore, e.x.Inquiry = endSettled, 0, Inquiry{Restored: true, Uncounted: true}
	t.mayStillAct(e)
	t.rec = Record{Verb: VerbClusterRestored, Epoch: e.epoch, Detail: reason}
	t.markUnknown(i, e, reason)
}

// interrupted revokes a replicated lease held by an agent of the old cluster.
func (t *Tasks) interrupted(i uint32, e *entry) {
	const reason = "the cluster was restored while it was performed"
	t.rec = Record{Verb: VerbClusterRestored, Agent: e.agent, Epoch: e.epoch, Detail: reason}
	if e.guarantee == ExactlyOnce {
		t.mayStillAct(e)
		t.markUnknown(i, e, reason)
		return
	}
	t.endAttempt(e, e.agent, e.epoch, endExpired)
	e.err = reason
	t.failed(i, e, t.afterFailure(e, true), false)
}

// recordShard writes t.rec as a shard-level record, without a task.
func (t *Tasks) recordShard() {
	t.rec.Index, t.rec.TimeMillis = t.index, t.now
	t.journal.write(&t.rec)
}
