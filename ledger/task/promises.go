package task

import (
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// The former holder of an effect may act until [Inquiry].ActiveMillis, which is a ledger time, but it measures that
// time with its own clock. The interval between the last entry of one term and the first of the next is measured by two
// different processes. It may be downtime, or a clock that is wrong after a restart, and no node can tell which.
//
// Since format 7, that interval does not count: the first entry of a term postpones the end of every such promise, and
// the verify, rollback and undo tasks that wait for it. Ending a promise late is safe. To keep the delay short, the leader of
// an idle shard proposes an entry now and then; see [Tasks.NeedsTick].

// promises summarizes a shard's open promises. It is part of the checkpoint's metadata, and zero before format 7.
type promises struct {
	untilMillis int64  // no promise ends later
	term        uint64 // of the latest entry before untilMillis
}

// unrecordedJumpMillis is how far a leader's ledger time can jump ahead without a [shard.ClockStep]. It is the
// Tolerance of the nodes' clocks.
const unrecordedJumpMillis = 2000

// clockAllowance returns the time that is added to a promise, so that such a jump does not shorten it.
func (t *Tasks) clockAllowance() int64 {
	if t.journal.Rules < shard.Format7 {
		return 0
	}
	return unrecordedJumpMillis
}

// notePromise records that a former holder may act until the given time.
func (t *Tasks) notePromise(untilMillis int64) {
	if t.journal.Rules >= shard.Format7 && untilMillis > t.now {
		t.promises = promises{max(t.promises.untilMillis, untilMillis), t.term}
	}
}

// adoptPromises notes the promises from before format 7.
func (t *Tasks) adoptPromises() {
	for _, id := range t.promisedTasks(t.now) {
		if _, e := t.find(id); e.x != nil {
			t.promises = promises{max(t.promises.untilMillis, e.x.Inquiry.ActiveMillis, e.hookStart()), t.term}
		}
	}
}

// promisedTasks returns at least the tasks with a promise that ends after the given time, and their waiting hooks.
func (t *Tasks) promisedTasks(afterMillis int64) []shard.TaskID {
	if t.counts[shard.StateUnknown]+t.counts[shard.StateRollingBack] == 0 {
		return nil
	}
	return t.postponedTasks(shard.SkippedTime{FromMillis: afterMillis}, alwaysPostponed)
}

// hookStart returns when the first attempt of a delayed hook may start, or 0 for any other task. e.x must not be nil.
func (e *entry) hookStart() int64 {
	delayed := e.state == shard.StateSubmitted && !e.suspended()
	if !delayed || e.x.Of.IsZero() || e.attempts != 0 {
		return 0
	}
	return e.notBefore
}

// postponePromises runs before the first command of a term, if a promise was open at the previous entry.
func (t *Tasks) postponePromises(gap shard.SkippedTime) {
	t.promises.term = t.term
	gap.Postpone(&t.promises.untilMillis)
	for _, id := range t.promisedTasks(gap.FromMillis) {
		i, e := t.find(id)
		if e.x == nil {
			continue
		}
		if gap.Postpone(&e.x.Inquiry.ActiveMillis) {
			t.touch(i, e)
		}
		if e.hookStart() != 0 && gap.Postpone(&e.notBefore) {
			t.touch(i, e)
			t.emitEvent(e, e.state, "", false)
		}
	}
}

// An idle shard needs a tick after 1/tickParts of the remaining time of its promises, within these bounds. The
// upper bound limits the time that a new term discards.
const (
	tickParts     = 4
	minTickMillis = 2_000
	maxTickMillis = 30_000
)

// NeedsTick reports whether the leader of the given term should propose an entry, so that the time until nowMillis
// counts towards the open promises. Any command will do.
func (t *Tasks) NeedsTick(term uint64, nowMillis int64) bool {
	remaining := t.promises.untilMillis - t.now
	if remaining <= 0 || t.counts[shard.StateUnknown]+t.counts[shard.StateRollingBack] == 0 {
		return false
	}
	return term != t.promises.term || nowMillis-t.now >= min(max(remaining/tickParts, minTickMillis), maxTickMillis)
}

func (t *Tasks) appendPromises(meta []byte) []byte {
	if t.journal.Rules < shard.Format7 {
		return meta
	}
	return wire.AppendUint(wire.AppendInt(meta, t.promises.untilMillis), t.promises.term)
}

func (t *Tasks) readPromises(meta *wire.Reader) {
	if t.journal.Rules >= shard.Format7 {
		t.promises = promises{meta.Int(), meta.Uint()}
	}
}
