package task

import (
	"math"
	"slices"

	"github.com/quorate/quorate/ledger/shard"
)

// Skipped time is either real, as after days without power, or the correction of a clock that was behind. Durations
// that protect a holder or data are always postponed, because ending them late is safe. A wait, such as a sleep, a
// retry delay or a rate window, is postponed only if it began under the clock that is being corrected.

// ClockStepSince is a [shard.ClockStep] of a task shard in which the waits that began before SinceMillis keep their
// announced end. Since format 4.
type ClockStepSince struct {
	ToMillis    int64
	SinceMillis int64 // ledger time from which the clock may have been behind
}

func (t *Tasks) clockStep(x *ClockStepSince) shard.Outcome {
	step := shard.SkippedTime{FromMillis: t.now, ToMillis: x.ToMillis}
	if step.ToMillis <= step.FromMillis {
		return shard.Outcome{Replayed: true}
	}
	t.now = step.ToMillis
	t.booked.postpone(step)
	t.mail.postpone(step)
	t.postponeKeys(step)
	t.postponeTasks(step, x.SinceMillis)
	step.Postpone(&t.promises.untilMillis)
	t.limits.postpone(step, x.SinceMillis)
	t.rec = shard.Record{Verb: shard.VerbClockStep, Index: t.index, TimeMillis: t.now, Detail: step.Detail()}
	t.journal.Write(&t.rec)
	return shard.Outcome{}
}

// timed reports whether an unfinished task has a time that postponeTasks may change.
func (e *entry) timed() bool {
	if e.steps != nil && e.steps.due != 0 || e.x != nil && max(e.x.Inquiry.ActiveMillis, e.x.Inquiry.RetryMillis) > 0 {
		return true
	}
	return e.notBefore > 0 && (e.attempts > 0 || e.ended == endReleased || e.x != nil && !e.x.Of.IsZero())
}

// Results of waitBegan that are not times.
const (
	noWait          = math.MinInt64
	alwaysPostponed = math.MaxInt64
)

// waitBegan returns the highest SinceMillis with which a clock step may change the task.
func (e *entry) waitBegan() int64 {
	if !e.timed() {
		return noWait
	}
	began := e.sleepBegan()
	delayed := e.state == shard.StateSubmitted && !e.suspended()
	if e.x != nil {
		inquiry := max(e.x.Inquiry.ActiveMillis, e.x.Inquiry.RetryMillis) > 0
		if inquiry || delayed && !e.x.Of.IsZero() {
			return alwaysPostponed
		}
	}
	if delayed {
		return max(began, e.updated)
	}
	return began
}

// sleepBegan is waitBegan for the task's open steps. None was opened after the task's last update.
func (e *entry) sleepBegan() int64 {
	began := int64(noWait)
	if e.steps == nil {
		return began
	}
	for _, o := range e.steps.open {
		if o.clockBehind {
			return alwaysPostponed
		}
		if o.relative {
			began = e.updated
		}
	}
	return began
}

// postponesSteps reports whether a clock step rewrites the task's open steps. Before format 5 it also rewrote
// unchanged ones, which the replicas' digests reflect.
func (t *Tasks) postponesSteps(e *entry, since int64) bool {
	return e.steps != nil && e.steps.due != 0 && (t.journal.Rules < shard.Format5 || e.sleepBegan() >= since)
}

// postponedWaits reports whether a clock step postpones the task's start and its verification.
func (e *entry) postponedWaits(step shard.SkippedTime, since int64) (delayed, inquiry bool) {
	retry := e.attempts > 0 || e.ended == endReleased && since != 0
	hook := e.x != nil && !e.x.Of.IsZero() // it waits until a former holder can no longer act
	waiting := e.state == shard.StateSubmitted && e.notBefore > step.FromMillis && !e.suspended()
	delayed = waiting && (retry && e.updated >= since || hook)
	return delayed, e.x != nil && max(e.x.Inquiry.ActiveMillis, e.x.Inquiry.RetryMillis) > step.FromMillis
}

// postponedTasks returns the tasks that a clock step changes, in ID order. It pages nothing in, and skips the runs of
// stubs whose waits are all too old.
func (t *Tasks) postponedTasks(step shard.SkippedTime, since int64) (ids []shard.TaskID) {
	changes := func(e *entry) bool {
		delayed, inquiry := e.postponedWaits(step, since)
		return delayed || inquiry || t.postponesSteps(e, since)
	}
	w := t.order.from(shard.TaskID{})
	for it, ok := w.peek(); ok; it, ok = w.peek() {
		if e := t.slab.at(it.place); !e.state.Terminal() && e.timed() && changes(e) {
			ids = append(ids, it.id)
		}
		w.next()
	}
	for k, run := range t.stubs.runs {
		if t.stubs.began[k] < since && t.journal.Rules >= shard.Format5 {
			continue
		}
		for i := range run {
			if !run[i].has(traitTimed) {
				continue
			}
			if e := t.peekIndexed(&run[i].ID); e == nil || changes(e) { // find reports an unreadable row
				ids = append(ids, run[i].ID)
			}
		}
	}
	slices.SortFunc(ids, shard.TaskID.Compare)
	return ids
}

func (t *Tasks) postponeTasks(step shard.SkippedTime, since int64) {
	for _, id := range t.postponedTasks(step, since) {
		i, e := t.find(id)
		if t.postponesSteps(e, since) {
			t.postponeSteps(i, step, since)
		}
		delayed, inquiry := e.postponedWaits(step, since)
		if !delayed && !inquiry {
			continue
		}
		if e.x != nil {
			step.Postpone(&e.x.Inquiry.ActiveMillis)
			if e.updated >= since {
				step.Postpone(&e.x.Inquiry.RetryMillis)
			}
		}
		if t.touch(i, e); delayed {
			step.Postpone(&e.notBefore)
			t.emitEvent(e, e.state, "", false)
		}
	}
}

// openedSince reports whether a step was opened at or after a time.
func (t *Tasks) openedSince(e *entry, seq uint32, since int64) bool {
	s := mustRead(t.stepRows.at(e, seq))
	return s != nil && s.OpenMillis >= since
}
