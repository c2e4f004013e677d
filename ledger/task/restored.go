package task

import (
	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/internal/journal"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A shard loses history when it is restored from a backup or from the last surviving replica, and when the damaged end
// of its log is cut off (a salvage). The outside world remembers what the shard has forgotten. For example, a backup of
// 10:00 is restored at 11:00. It shows a payment as ready, although an agent may have paid it at 10:05, and it lacks a
// payment that a workflow created at 10:30 and will now create again. That hour is the lost history.
//
// The floor is a number above every epoch that the lost history might have issued. An effect (an exactly_once task) is
// put in doubt by making it unknown, so that its verify hook or a person must say whether it happened; see txn_doubt.go.
//
// Invariants, since format 4:
//
//   - New epochs of leases and reservations continue above those of the lost history, so a holder from that hour is
//     rejected as stale. So do the numbers of agents' messages, and of tasks' requests for a slot in a concurrency limit.
//   - An effect that the lost history might have performed becomes ready only after a verification. [Tasks.move]
//     enforces that for every path; see [Tasks.unverified].
//   - That includes new effects: those that an old workflow calls as steps and, since format 8, those that an old task's
//     handler submits through a client (restored_origin.go).
//   - A client may also resubmit an effect whose idempotency key was lost. Since format 8, a new effect with a verify
//     hook is therefore verified first for seven days, unless another cluster has sent it (store_lost_keys.go). Since
//     format 9, an administrator can end that period (restored_period.go).
//   - References between the tasks of different shards are repaired; see reconcile.go.
//
// Tasks.restoredAt is the end of the latest loss in any shard, because one shard's lost tasks cause tasks in others.

// restored revokes every lease of the old cluster, by raising the epochs of the unfinished tasks to the floor. Existing
// reservations (locks on files and names) last until they expire, and new ones get epochs above the floor.
//
// A running exactly_once task becomes unknown. Since format 3, so does every exactly_once task that
// could have run after the backup was taken.
func (t *Tasks) restored(c *shard.ClusterRestored) shard.Outcome {
	if detail := c.Problem(); detail != "" {
		return shard.Outcome{Code: shard.Invalid, Detail: detail}
	}
	loss := t.journal.RecordLoss(c, t.index, t.previous, t.now)
	t.booked.raise(c.EpochFloor)
	t.noteLoss(loss)
	t.limits.resetAfterRestore(c.Shards)
	t.askAgainAfterRestore()
	t.revokeAll(c.EpochFloor)
	if t.journal.Rules < shard.Format4 {
		return shard.Outcome{}
	}
	if !c.Salvaged() {
		t.unfenceBeyond(c.Shards)
	}
	t.mail.raise(c.EpochFloor)
	t.outbox.markSpawnsRestored()
	notice := Reconcile{t.shard, loss.FromMillis, loss.ToMillis}
	for shard := uint32(1); shard < c.Shards; shard++ {
		if shard != t.shard {
			t.outbox.send(shard, &notice)
		}
	}
	t.reconcile(notice, t.linkedTasks(true))
	return shard.Outcome{}
}

// adoptEarlierLoss runs at the upgrade to format 4. It applies that format's rules to a loss that happened under format 3.
func (t *Tasks) adoptEarlierLoss() {
	t.losses = journal.Losses{{FromMillis: t.restoredAt, ToMillis: t.restoredAt, EpochFloor: t.term << EpochTermShift}}
	t.saveLosses()
	t.reconcile(Reconcile{t.shard, t.restoredAt, t.restoredAt}, t.linkedTasks(false))
}

// revokeAll raises the epochs of the unfinished tasks to floor, and puts their effects in doubt.
func (t *Tasks) revokeAll(floor uint64) {
	t.raiseLazily(floor)
	t.pageInAll(func(s *stub) bool { return s.shared.Epoch < floor })
	var affected []shard.TaskID // handled after the loop, because new verify tasks would invalidate the cursor
	for w := t.order.from(shard.TaskID{}); ; w.next() {
		it, ok := w.peek()
		if !ok {
			break
		}
		e := t.entryForUpdate(it.place)
		t.lazyFloor.raise(e)
		if e.state.Terminal() || e.epoch >= floor {
			continue
		}
		if e.state == shard.StateSubmitted && e.notBefore > t.now && t.unverified(e) {
			continue // a delayed effect keeps its low epoch, so that it is verified when it becomes due
		}
		e.epoch = floor
		t.touch(it.place, e)
		if e.state == shard.StateRunning || e.guarantee == shard.ExactlyOnce && t.journal.Rules >= shard.Format3 {
			affected = append(affected, e.id)
		}
	}
	for _, id := range affected {
		switch i, e := t.find(id); {
		case e.state == shard.StateRunning:
			t.interrupted(i, e)
		case e.guarantee != shard.ExactlyOnce || t.journal.Rules < shard.Format3 || e.state.Terminal() || e.state == shard.StateRollingBack:
		case e.state == shard.StateUnknown: // it may have been resolved and started again
			t.mayStillAct(e)
		case e.notBefore <= t.now:
			t.mayHaveRun(i, e)
		}
	}
}

// predatesLoss reports whether a task's ID was issued before the end of a lost history. It is false before format 4.
func (t *Tasks) predatesLoss(id shard.TaskID) bool {
	return t.restoredAt != 0 && t.journal.Rules >= shard.Format4 && !id.IsZero() && id.Millis() <= t.restoredAt
}

// inLostHistory reports whether the lost history might have run this task, or the same work under another task ID. The
// latter is true of a child that an old workflow creates again, and of a task that matches a mark. If damage to a
// checkpoint destroys a task, the repair keeps a mark of it, such as the hash of its key; see store_lost_keys.go.
func (t *Tasks) inLostHistory(e *entry) bool {
	if e.steps.past().reachedMillis > t.restoredAt { // it has continued past the lost period; see [Tasks.slept]
		return t.matchesMark(e)
	}
	inherited := e.steps != nil && e.steps.restored || t.lostStart(e) != 0
	return e.created <= t.restoredAt || inherited || t.matchesMark(e)
}

// unverified reports whether an effect must be put in doubt before it may become ready.
//
// The epoch records whether that has been done since the latest loss, because [Tasks.doubt] raises it to the floor. A
// restore can therefore skip the finished tasks, which are on disk. For example, a payment that failed at 09:00 keeps its
// low epoch. If somebody retries it at 12:00, it is verified first, since it may also have been retried at 10:30.
func (t *Tasks) unverified(e *entry) bool {
	if e.guarantee != shard.ExactlyOnce || e.epoch >= t.losses.Last().EpochFloor || e.open() {
		return false
	}
	return t.repeatsLost(e) || t.hasLostOrigin(e)
}

// hasLostOrigin reports whether the lost history might have had this very effect, or the task that has caused it. An
// effect without a lost origin is new work: nothing but a lost idempotency key could make it a repeat.
func (t *Tasks) hasLostOrigin(e *entry) bool {
	if e.state != 0 && t.inLostHistory(e) { // the state is 0 while the task is being created
		return true
	}
	return t.matchesMark(e) || t.predatesLoss(e.brief().Parent) || t.lostStart(e) != 0
}

// mayHaveRun marks as unknown an exactly_once task that was waiting when the backup was taken. If
// its effect did not happen, the task resumes waiting with its approvals, dependencies and attempts
// unchanged.
func (t *Tasks) mayHaveRun(i uint32, e *entry) {
	t.rec = shard.Record{Verb: shard.VerbClusterRestored, Epoch: e.epoch, Detail: mayHaveRunReason}
	t.doubt(i, e, false)
}

const mayHaveRunReason = "it may have run after the restored backup was taken"

// mayHaveCreated is mayHaveRun for an effect that an old workflow has just created as a child or undo. [Tasks.move] may have
// put it in doubt before its origin was known, with the short wait of newWorkWaitMillis. That wait is then extended.
func (t *Tasks) mayHaveCreated(i uint32, e *entry) {
	if e.state != shard.StateUnknown {
		t.mayHaveRun(i, e)
	} else if t.journal.Rules >= shard.Format8 && e.x.Inquiry.Restored {
		e.x.Inquiry.ActiveMillis = 0
		t.awaitLostHolder(e)
		t.touch(i, e)
	}
}

// awaitLostHolder sets the time until which an agent of the lost history may act. The old cluster renews no lease after
// the restore, so the wait counts from then. With a lease of 5 minutes and a restore at 11:00, it ends just after 11:05.
func (t *Tasks) awaitLostHolder(e *entry) {
	t.mayStillAct(e)
	e.x.Inquiry.ActiveMillis -= t.now - t.restoredAt
}

// newWorkWaitMillis limits the time after a loss in which a verify hook's "no" does not count for new work. Nearly all
// such effects never had a holder, and waiting for a whole lease could stop them for hours. The price is that a lost
// holder of the same key must have finished within this time.
const newWorkWaitMillis = 60_000

// doubt makes an effect unknown because of a loss, without using an attempt, and raises its epoch to the floor. newWork is
// true for an effect without a lost origin. The caller sets t.rec.
func (t *Tasks) doubt(i uint32, e *entry, newWork bool) {
	q, reason := Inquiry{Restored: true, Uncounted: true}, mayHaveRunReason
	if t.journal.Rules >= shard.Format4 {
		q.RetryMillis = e.notBefore
		t.raiseEpoch(e, t.losses.Last().EpochFloor)
	}
	if t.losses.Last().Salvaged {
		reason = "it may have run in the lost part of the log"
	}
	e.ended, e.notBefore, e.x.Inquiry = endSettled, 0, q
	t.awaitLostHolder(e)
	if newWork {
		reason = "the cluster has lost recent history, so the effect is verified before its first run"
		e.x.Inquiry.ActiveMillis = min(e.x.Inquiry.ActiveMillis, t.restoredAt+newWorkWaitMillis)
	}
	t.markUnknown(i, e, cause.Restored, reason)
}

// awaitsFirstVerification reports whether an effect that was created after a loss is unknown only because of that loss.
func (t *Tasks) awaitsFirstVerification(e *entry) bool {
	createdSince := t.tracksOrigins() && e.created >= t.restoredAt
	return e.state == shard.StateUnknown && createdSince && e.x.Inquiry.Restored
}

// cancelUnlessHappened cancels an effect that awaits its first verification. The lost history may have performed it, so
// it stays unknown. It ends as cancelled if the answer is no, and as completed if it is yes.
func (t *Tasks) cancelUnlessHappened(i uint32, e *entry, code cause.Code, c *Cancel) shard.Outcome {
	if e.x.Cancel {
		return e.outcome(shard.OK, true)
	}
	t.requestCancel(e, code)
	t.rec = shard.Record{Verb: shard.VerbCancel, Actor: c.By, Epoch: e.epoch, Detail: t.cancelReason(e, c)}
	t.record(e, e.state, e.state)
	t.touch(i, e)
	return e.outcome(shard.OK, false)
}

// slept adds a sleep that has ended to [Tasks.earliest], the earliest time at which the lost history might have reached
// the task's current step. The lost history had to sleep just as long, if the sleep was the task's only open step.
//
// Without this, a workflow that runs forever would have its effects doubted forever. For example, a task charges a
// customer, sleeps for a day, and hands the next round to a new child or to a continuation. A lost hour cannot have
// included the second round. That round inherits the time, which is after restoredAt, and so is not doubted.
func (t *Tasks) slept(e *entry, s *Step) {
	x := e.steps
	if t.restoredAt == 0 || t.journal.Rules < shard.Format4 || !t.inLostHistory(e) || len(x.open) != 1 || !x.open[0].relative || s.Seq != x.seq {
		return
	}
	if len(x.lost) > 0 || s.OpenMillis <= t.restoredAt && !x.open[0].awaited {
		return // the sleep began before the restore, and the lost history may have done other steps beside it
	}
	opened := mustRead(decodeStep(s.Seq, mustRead(t.store.get(stepKey(e.id, s.Seq))))) // as stored, before any clock correction
	x.earliest = t.earliest(e) + opened.DueMillis - opened.OpenMillis
}

// noteLoss remembers that the tasks that exist now may have created effects that the shard has forgotten.
func (t *Tasks) noteLoss(l shard.Loss) {
	if t.journal.Rules >= shard.Format4 {
		t.losses = t.losses.With(l)
	}
	if t.journal.Rules >= shard.Format3 {
		t.restoredAt = max(t.restoredAt, t.now)
		t.saveLosses()
	}
	t.startTrackingOrigins()
}

func (t *Tasks) saveLosses() {
	t.store.put(payloadKey{prefixRestored}, t.losses.Append(wire.AppendInt(nil, t.restoredAt)))
}

func (t *Tasks) loadLosses() error {
	b, err := t.store.get(payloadKey{prefixRestored})
	if b == nil || err != nil {
		return err
	}
	r := wire.NewReader(b)
	t.restoredAt, t.losses = r.Int(), journal.ReadLosses(&r)
	return r.End()
}

// Losses returns the shard's latest losses of history, oldest first. Callers must not modify them.
func (t *Tasks) Losses() []shard.Loss { return t.losses }

// LostUntilMillis returns the time at which the shard's own latest loss of history ended, or 0.
func (t *Tasks) LostUntilMillis() int64 {
	if t.journal.Rules < shard.Format4 {
		return t.restoredAt
	}
	return t.losses.Last().ToMillis
}

// interrupted revokes a replicated lease held by an agent of the old cluster.
func (t *Tasks) interrupted(i uint32, e *entry) {
	const reason = "the cluster was restored while it was performed"
	t.rec = shard.Record{Verb: shard.VerbClusterRestored, Agent: e.agent, Epoch: e.epoch, Detail: reason}
	if e.guarantee == shard.ExactlyOnce {
		t.mayStillAct(e)
		t.markUnknown(i, e, cause.Restored, reason)
		return
	}
	t.endAttempt(e, e.agent, e.epoch, endExpired)
	t.setError(e, cause.Restored, reason)
	t.failed(i, e, t.afterFailure(e, true), false)
}
