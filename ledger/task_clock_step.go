package ledger

import "slices"

func (t *Tasks) clockStep(x *ClockStep) Outcome {
	step := SkippedTime{t.now, x.ToMillis}
	if step.ToMillis <= step.FromMillis {
		return Outcome{Replayed: true}
	}
	t.now = step.ToMillis
	t.postponeReservations(step)
	t.postponeMessages(step)
	t.postponeTasks(step)
	t.postponeLimits(step)
	t.rec = Record{Verb: VerbClockStep, Index: t.index, TimeMillis: t.now, Detail: step.detail()}
	t.journal.write(&t.rec)
	return Outcome{}
}

// postponeReservations preserves the order of the expiry heap, so the heap needs no repair.
func (t *Tasks) postponeReservations(step SkippedTime) {
	all := slices.Clone(t.booked.ends)
	slices.SortFunc(all, func(a, b *booking) int { return a.ID.Compare(b.ID) }) // the heap's layout differs between replicas
	for _, b := range all {
		if step.postpone(&b.EndMillis) {
			t.touchBooking(b)
		}
	}
}

func (t *Tasks) postponeMessages(step SkippedTime) {
	var sum uint64 // a sum, because map order is not deterministic
	for _, b := range t.mail.boxes {
		for i, old := range b.list {
			if m := *old; step.postpone(&m.EndMillis) { // copy: readers may hold the old message
				b.list[i], t.mail.changed = &m, append(t.mail.changed, m.Number)
				sum += mix(m.Number, uint64(m.EndMillis))
			}
		}
	}
	t.changes = mix(t.changes, sum)
}

func (t *Tasks) postponeTasks(step SkippedTime) {
	for w := t.order.from(TaskID{}); ; w.next() {
		it, ok := w.peek()
		if !ok {
			return
		}
		e := t.slab.at(it.place)
		if e.state.Terminal() {
			continue
		}
		if e.steps != nil && e.steps.due != 0 {
			t.postponeSteps(it.place, step)
		}
		byLedger := e.attempts > 0 || e.x != nil && !e.x.Of.IsZero() // a retry or a hook, rather than a submitted start time
		delayed := e.state == StateSubmitted && e.notBefore > step.FromMillis && byLedger && !e.suspended()
		if !delayed && (e.x == nil || max(e.x.Inquiry.ActiveMillis, e.x.Inquiry.RetryMillis) <= step.FromMillis) {
			continue
		}
		if e = t.entryForUpdate(it.place); e.x != nil {
			step.postpone(&e.x.Inquiry.ActiveMillis)
			step.postpone(&e.x.Inquiry.RetryMillis)
		}
		if t.touch(it.place, e); delayed {
			step.postpone(&e.notBefore)
			t.emitEvent(e, e.state, "", false)
		}
	}
}
