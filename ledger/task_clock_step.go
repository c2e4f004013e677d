package ledger

import "slices"

// Skipped time is either real, as after days without power, or the correction of a clock that was behind. Durations
// that protect a holder or data are always postponed, because ending them late is safe. A wait, such as a sleep, a
// retry delay or a rate window, is postponed only if it began under the clock that is being corrected.

const kindClockStepSince kind = 194

// ClockStepSince is a [ClockStep] of a task shard in which the waits that began before SinceMillis keep their
// announced end. Since format 4.
type ClockStepSince struct {
	ToMillis    int64
	SinceMillis int64 // ledger time from which the clock may have been behind
}

func (*ClockStepSince) kind() kind { return kindClockStepSince }

// Append implements Command.
func (c *ClockStepSince) Append(dst []byte) []byte {
	return appendInt(appendInt(appendHead(dst, kindClockStepSince), c.ToMillis), c.SinceMillis)
}

func (c *ClockStepSince) read(r *reader) { c.ToMillis, c.SinceMillis = r.int(), r.int() }

func (t *Tasks) clockStep(x *ClockStepSince) Outcome {
	step := SkippedTime{t.now, x.ToMillis}
	if step.ToMillis <= step.FromMillis {
		return Outcome{Replayed: true}
	}
	t.now = step.ToMillis
	t.postponeReservations(step)
	t.postponeMessages(step)
	t.postponeTasks(step, x.SinceMillis)
	t.postponeLimits(step, x.SinceMillis)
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

// timed reports whether an unfinished task has a time that postponeTasks may change.
func (e *entry) timed() bool {
	if e.steps != nil && e.steps.due != 0 || e.x != nil && max(e.x.Inquiry.ActiveMillis, e.x.Inquiry.RetryMillis) > 0 {
		return true
	}
	return e.notBefore > 0 && (e.attempts > 0 || e.ended == endReleased || e.x != nil && !e.x.Of.IsZero())
}

func (t *Tasks) postponeTasks(step SkippedTime, since int64) {
	var ids []TaskID
	for x := range t.indexedAfter(TaskID{}) {
		if e := x.entry; e == nil && x.stub.has(traitTimed) || e != nil && !e.state.Terminal() && e.timed() {
			ids = append(ids, x.id)
		}
	}
	for _, id := range ids {
		i, e := t.find(id)
		if e.steps != nil && e.steps.due != 0 {
			t.postponeSteps(i, step, since)
		}
		recent := e.updated >= since
		retry := e.attempts > 0 || e.ended == endReleased && since != 0
		hook := e.x != nil && !e.x.Of.IsZero() // it waits until a former holder can no longer act
		delayed := e.state == StateSubmitted && e.notBefore > step.FromMillis && (retry && recent || hook) && !e.suspended()
		if !delayed && (e.x == nil || max(e.x.Inquiry.ActiveMillis, e.x.Inquiry.RetryMillis) <= step.FromMillis) {
			continue
		}
		if e.x != nil {
			step.postpone(&e.x.Inquiry.ActiveMillis)
			if recent {
				step.postpone(&e.x.Inquiry.RetryMillis)
			}
		}
		if t.touch(i, e); delayed {
			step.postpone(&e.notBefore)
			t.emitEvent(e, e.state, "", false)
		}
	}
}

// openedSince reports whether a step was opened at or after a time.
func (t *Tasks) openedSince(e *entry, seq uint32, since int64) bool {
	s := mustRead(t.stepAt(e, seq))
	return s != nil && s.OpenMillis >= since
}
