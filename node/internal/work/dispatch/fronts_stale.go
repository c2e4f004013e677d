package dispatch

// A queue's front has the ready time of its first entry, even if that entry is stale, as after a cancellation or a change
// of leader. The task behind it is younger, and must not be leased in its place.
//
// Invariants:
//
//   - A planned take that begins with a stale entry only discards stale entries. The agent's node then plans again, with the
//     corrected front. A run of stale entries thus costs one more plan, whatever its length.
//   - A task that is only withheld from the agent is skipped at once, or each would cost a round trip.
//   - A take that discards costs its fleet and its priority no turn; see fronts_turns.go.
//   - The first valid handle returns to the front of its queue. A shared queue cannot be read without taking from it,
//     because its slots are not atomic and are reused.
//   - An unplanned take skips all stale entries. A call falls back on it after maxPlans or maxLatePlans, so stale entries
//     hide no task.
//   - Before format 9, a planned take skips them too, because a node of an earlier release has no such fallback.

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/sched"
)

// frontPartition holds the handles that were put back. The other partitions are those of task shards.
const frontPartition = spec.ControlShard

// takeShared dequeues handles from a shared queue for a plan. If missed is true, or the queue begins with a stale ticket,
// it returns at most one handle, which is stale. The caller discards that handle and calls again.
func (d *Dispatcher) takeShared(class sched.Class, band sched.Band, buf []sched.Handle, missed bool) int {
	s := d.router.Sched
	for {
		if missed && d.router.FormatOf(spec.ControlShard) < ledger.Format9 {
			return s.TakeFront(class, band, buf)
		}
		if missed {
			buf = buf[:1]
		}
		count, front := s.TakeFirst(class, band, buf)
		switch {
		case front.Queued == 0:
			return 0
		case count == 0:
			missed = true
		case !missed || d.Stale(buf[0]):
			return count
		default:
			putBack(s, class, front, buf[0])
			return 0
		}
	}
}

// putBack returns a handle to the front from which it was taken.
func putBack(s *sched.Scheduler, class sched.Class, front sched.Front, h sched.Handle) {
	part := s.Partition(class, frontPartition)
	earlier := s.Front(part, front.Band).Queued
	s.Push(h, part, front.Band, front.OldestMillis-1) // ahead of the rest of its batch
	if part == class {
		return // the scheduler has no room for a partition
	}
	for range earlier { // these are younger, and would hide the age of h
		var one [1]sched.Handle
		if count, next := s.TakeFirst(part, front.Band, one[:]); count > 0 {
			s.Push(one[0], part, front.Band, next.OldestMillis)
		}
	}
}
