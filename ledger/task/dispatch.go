package task

import (
	"fmt"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// decide decodes one command and applies it. The commands of a plain task's life cycle are decoded here, on the stack, so
// that they allocate nothing. A new command gets a case in [Tasks.decideDecoded] instead.
func (t *Tasks) decide(r *wire.Reader) shard.Outcome {
	switch k := wire.ReadHead(r); k {
	case kindSubmit:
		return t.submit(r)
	case kindComplete:
		var c Complete
		c.read(r)
		t.mustReadAll(r)
		return t.complete(&c)
	case kindFail:
		var c Fail
		c.read(r)
		t.mustReadAll(r)
		return t.fail(&c)
	case kindExpire:
		var c Expire
		c.read(r)
		t.mustReadAll(r)
		return t.expire(&c)
	case kindDue:
		var c Due
		c.read(r)
		t.mustReadAll(r)
		return t.due(c.ID)
	case kindTimeout:
		var c Timeout
		c.read(r)
		t.mustReadAll(r)
		return t.timeout(c.ID, nil)
	case kindCancel:
		var c Cancel
		c.read(r)
		t.mustReadAll(r)
		return t.cancel(&c, nil)
	case kindRetry:
		var c Retry
		c.read(r)
		t.mustReadAll(r)
		return t.retry(&c, 0)
	case kindRefused:
		var c Refused
		c.read(r)
		t.mustReadAll(r)
		return t.refused(&c)
	default:
		return t.decideRare(k, r)
	}
}

// decideRare rejects a command that the shard's format does not have yet, and decodes any other.
func (t *Tasks) decideRare(k wire.Kind, r *wire.Reader) shard.Outcome {
	if o, early := t.journal.RejectNewerFormat(k); early {
		return o
	}
	switch {
	case k == kindCompressed:
		return t.decompress(r)
	case k == kindDeclare, k == kindDeclareGated, k == kindDeclareFormat3:
		return t.declare(r)
	case commands[k].empty != nil:
		c, own := newCommand(k), *r // copy, so that r does not escape to the heap
		c.read(&own)
		t.mustReadAll(&own)
		return t.decideDecoded(c)
	case wire.Kinds[k].Owner == wire.OwnerShard:
		return t.decideShared(r.Data)
	case wire.Kinds[k].Owner == wire.OwnerControl:
		return invalid("not a command of a task shard")
	}
	r.Fail(fmt.Sprintf("command kind %d is not known", k))
	t.mustReadAll(r)
	return shard.Outcome{}
}

// decideDecoded passes a command to the function that applies it.
func (t *Tasks) decideDecoded(c command) shard.Outcome {
	switch c := c.(type) {
	// Leases and attempts
	case *Lease:
		return t.lease(c)
	case *Recall:
		return t.recall(c, "")
	case *RecallForCustomer:
		return t.recall(&c.Recall, c.Customer)
	case *Release:
		return t.release(c)
	case *Interrupt:
		return t.interrupt(c)
	case *Steal:
		return t.steal(c)
	case *EndAttempt:
		return t.attemptEnded(c)
	case *EndBackoff:
		return t.endBackoff(c)
	case *Wake:
		return t.wakeDeferred(c)
	case *Pin:
		return t.pin(c)
	case *Unpin:
		return t.unpin(c)
	case *RenewDeadline:
		return t.renewDeadline(c)
	case *CompleteFailed:
		return t.completeFailed(c)
	case *WithOutputPatch:
		return t.withOutputPatch(c)
	case *NoteToolRequest:
		return t.noteToolRequest(c)

	// Approvals, rules and gates
	case *Consent:
		return t.consent(c)
	case *Decide:
		return t.applyDecision(c)
	case *Hold:
		return t.hold(c)
	case *Restate:
		return t.restate(c)
	case *Ruled:
		return t.ruled(c)
	case *Tighten:
		return t.tighten(c)
	case *Judged:
		return t.judged(c)
	case *JudgeResult:
		return t.judgeResult(c)
	case *JudgedVerification:
		return t.judgedVerification(c)
	case *WithdrawVerdict:
		return t.withdrawVerdict(c)

	// Effects, rollbacks and dependencies
	case *Doubt:
		return t.doubted(c)
	case *Resolve:
		return t.resolve(c)
	case *ResolveAttempt:
		return t.resolveAttempt(c)
	case *Attach:
		return t.attach(c)
	case *Rollback:
		return t.rollback(c)
	case *Saga:
		return t.saga(c, "")
	case *SagaForCustomer:
		return t.saga(&c.Saga, c.Customer)
	case *StepEnded:
		return t.stepEnded(c.Saga, c.Step, c.State, c.Stuck)
	case *Watch:
		return t.watch(c)
	case *Dependency:
		return t.dependency(c.ID, c.On, c.State)

	// Handoffs
	case *HandoffOffer:
		return t.offer(c)
	case *HandoffAccept:
		return t.accept(c)
	case *HandoffAnswer:
		return t.answer(c)

	// Steps
	case *SaveSteps:
		return t.saveSteps(c)
	case *Suspend:
		return t.suspend(c)
	case *Signal:
		return t.signal(c)
	case *CallbackSignal:
		return t.callbackSignal(c)
	case *AnswerStep:
		return t.answerStep(c)
	case *FilePart:
		return t.filePart(c)
	case *RecordRequests:
		return t.recordRequests(c)
	case *SetRevision:
		return t.setRevision(c)
	case *Continue:
		return t.continueTask(c)
	case *Fork:
		return t.fork(c)
	case *MarkBlock:
		return t.markBlock(c)
	case *LoseLock:
		return t.loseLock(c)

	// Child tasks
	case *Spawn:
		return t.receiveSpawn(c)
	case *ChildReport:
		return t.childReport(c, nil, [16]byte{})
	case *TakeClasses:
		return t.applyTakeClasses(c)
	case *ChildRelease:
		return t.childRelease(c)
	case *Readdress:
		return t.readdress(c)
	case *ClaimChild:
		return t.claimChild(c)
	case *DiscardEffect:
		return t.discardEffect(c)
	case *UndoChild:
		return t.undoChild(c)
	case *UndoClaim:
		return t.undoClaim(c)

	// Retries and dead letters
	case *RetryFrom:
		return t.retryFrom(c)
	case *RetryOnce:
		return t.retryOnce(c)
	case *RetryRun:
		return t.retryRun(c)
	case *RetryForChild:
		return t.retryForChild(c)
	case *RetryUnfinished:
		return t.retryUnfinished(c)
	case *IfFinished:
		return t.ifFinished(c)
	case *Dismiss:
		return t.dismiss(c)

	// Keyed workflows
	case *KeySend:
		return t.keySend(c)
	case *KeyDelete:
		return t.keyDelete(c, "")
	case *KeyDeleteForReason:
		return t.keyDelete(&c.Delete, c.Reason)
	case *KeyCancel:
		return t.keyCancel(c)
	case *KeysDue:
		return t.keysDue(c)

	// Schedules
	case *ScheduleAdvance:
		return t.scheduleAdvance(c)

	// Reused keys of a link's copies
	case *SupersedeCopy:
		return t.supersedeCopy(c)
	case *AdoptCopy:
		return t.adoptCopy(c)

	// Reservations
	case *Reserve:
		return t.booked.reserve(c)
	case *Prolong:
		return t.booked.prolong(c)
	case *Unreserve:
		return t.booked.unreserve(c)
	case *UnreserveAsOf:
		return t.booked.unreserveAsOf(c)
	case *PassReservations:
		return t.booked.applyPass(c)
	case *LendReservation:
		return t.booked.lend(c)
	case *ReservationsDue:
		return t.booked.expire()

	// Messages
	case *MessageSend:
		return t.mail.send(c)
	case *MessageRead:
		return t.mail.markRead(c)
	case *MessagesDue:
		return t.mail.expire()

	// Limits: the home shard's side, and then a task's
	case *LimitPut:
		return t.limits.put(c)
	case *LimitUse:
		return t.limits.use(c)
	case *LimitHolders:
		return t.limits.countHolders(c)
	case *LimitsDue:
		return t.limits.serveDue()
	case *LimitGrant:
		return t.limitGrant(c)
	case *LimitRecount:
		return t.limitRecount(c)

	// Retention and erasure
	case *Evict:
		return t.evict(c, false)
	case *EvictSettled:
		return t.evict((*Evict)(c), true)
	case *EvictEffects:
		return t.evictEffects(c)
	case *Prune:
		return t.prune(c)
	case *Trim:
		return t.trim(c)
	case *MarkSessionGap:
		return t.markSessionGap(c)
	case *ExpireTombstones:
		return t.expireTombstones(c)
	case *Erase:
		return t.erase(c)
	case *EraseCopies:
		return t.eraseCopies(c)
	case *PurgeTaskRows:
		return t.purgeRows(c)
	case *FencePurge:
		return t.fencePurge(c)

	// Shard maintenance
	case *Ack:
		return t.outbox.ack(c)
	case *ClockStepSince:
		return t.clockStep(c)
	case *Reconcile:
		return t.peerLostHistory(c)
	case *EndVerificationPeriod:
		return t.endVerificationPeriod(c)
	case *Fence:
		return t.fence(c)
	}
	return invalid("the shard cannot apply this command kind")
}

// mustReadAll panics unless the command was decoded completely and without error.
func (t *Tasks) mustReadAll(r *wire.Reader) { t.mustDecode(r.End()) }

func (t *Tasks) mustDecode(err error) {
	if err != nil {
		panic(fmt.Sprintf("ledger: shard %d entry %d: %v", t.shard, t.index, err))
	}
}
