package ledger

// decideAuxiliary applies gate, reservation, limit, tombstone, message and step commands.
func (t *Tasks) decideAuxiliary(c Command) Outcome {
	switch c := c.(type) {
	case *Judged:
		return t.judged(c)
	case *JudgeResult:
		return t.judgeResult(c)
	case *JudgedVerification:
		return t.judgedVerification(c)
	case *Tighten:
		return t.tighten(c)
	case *Reserve, *Prolong, *Unreserve, *UnreserveAsOf, *PassReservations, *ReservationsDue:
		return t.decideReservation(c)
	case *ScheduleAdvance:
		return t.scheduleAdvance(c)
	case *LimitPut, *LimitUse, *LimitGrant, *LimitsDue, *LimitRecount, *LimitHolders:
		return t.decideLimit(c)
	case *EvictEffects:
		return t.evictEffects(c)
	case *ExpireTombstones:
		return t.expireTombstones(c)
	case *MessageSend:
		return t.messageSend(c)
	case *MessageRead:
		return t.messageRead(c)
	case *MessagesDue:
		return t.messagesDue()
	case *EraseCopies:
		return t.eraseCopies(c)
	}
	if o, ok := t.decideSteps(c); ok {
		return o
	}
	return Outcome{Code: Invalid, Detail: "the shard cannot apply this command kind"}
}
