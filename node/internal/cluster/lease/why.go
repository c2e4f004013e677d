package lease

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/sched"
)

// scanBatch is the number of slots scanned per lock acquisition.
const scanBatch = 16_384

// QueueAhead describes a ready task's position in its shard's queue.
type QueueAhead struct {
	Count       int   // tasks of the same class and fleet that are ahead
	OtherFleets int   // tasks of the same class in other fleets, at any position
	Leasing     bool  // the task's lease is being committed
	ShelvedTill int64 // when a deferred task is requeued; 0: not deferred
}

// key returns the value by which the scheduler compares the first tasks of its queues. Each priority band,
// including those gained near a deadline, counts as a fixed amount of extra waiting time.
func (s *slot) key(nowMillis int64) int64 {
	return min(s.brief.ReadyMillis, nowMillis) - int64(s.band())*sched.DefaultAgingMillis
}

// Ahead returns the queue position of task id at nowMillis.
//
// Each band is a FIFO queue, and the scheduler takes the head with the smallest key. Let k be the
// largest key from the head of id's queue up to id. In every other queue, the tasks before the
// first key above k are ahead of id. The count is approximate: stale handles of boosted tasks also
// delay a queue, but are not visible here.
func (d *Table) Ahead(id ledger.TaskID, nowMillis int64) (q QueueAhead) {
	d.mu.Lock()
	i, ok := d.find(id)
	if !ok {
		d.mu.Unlock()
		return q
	}
	mine := *d.mu.slots[i]
	d.mu.Unlock()
	q.Leasing = mine.leasing
	if mine.deferred {
		q.ShelvedTill = mine.nextTry
	}
	largest := mine.key(nowMillis)
	d.rivals(&mine, func(s *slot) {
		if s.brief.Fleet != mine.brief.Fleet {
			q.OtherFleets++
		} else if s.band() == mine.band() && s.queued < mine.queued {
			largest = max(largest, s.key(nowMillis))
		}
	})
	var stops [4]uint64 // for each band, the first position that is not ahead of the task; 0 if none
	stops[mine.band()] = mine.queued
	d.rivals(&mine, func(s *slot) {
		b, key := s.band(), s.key(nowMillis)
		if s.brief.Fleet == mine.brief.Fleet && b != mine.band() && (key > largest || key == largest && b < mine.band()) && (stops[b] == 0 || s.queued < stops[b]) {
			stops[b] = s.queued
		}
	})
	d.rivals(&mine, func(s *slot) {
		if stop := stops[s.band()]; s.brief.Fleet == mine.brief.Fleet && (stop == 0 || s.queued < stop) {
			q.Count++
		}
	})
	return q
}

// rivals calls fn, with the lock held, for each other queued task in the same scheduler class.
func (d *Table) rivals(of *slot, fn func(*slot)) {
	var scratch slot
	for from := 0; ; from += scanBatch {
		d.mu.Lock()
		to := min(from+scanBatch, len(d.mu.slots))
		for i := from; i < to; i++ {
			s := d.view(uint32(i), &scratch)
			if s.waits() && !s.deferred && s.brief.Capability == of.brief.Capability && s.brief.ID != of.brief.ID && !s.brief.ID.IsZero() {
				fn(s)
			}
		}
		done := to == len(d.mu.slots)
		d.mu.Unlock()
		if done {
			return
		}
	}
}

// LeaderTerm returns the term in which this node leads the shard, or 0.
func (d *Table) LeaderTerm() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mu.term
}

// BriefOf returns the summary of an open task.
func (d *Table) BriefOf(id ledger.TaskID) (b ledger.Brief, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, ok := d.find(id)
	if ok {
		b = d.mu.slots[i].brief
	}
	return b, ok
}

// ChoiceOf returns why a task's holder was chosen, or nil if unknown.
func (d *Table) ChoiceOf(id ledger.TaskID) *Choice {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i, ok := d.find(id); ok {
		return d.mu.slots[i].why
	}
	return nil
}
