package lease

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/sched"
)

// scanBatch is the number of slots scanned per lock acquisition.
const scanBatch = 16_384

// QueueCounts counts the queued tasks that have the capability of a ready task.
type QueueCounts struct {
	Count       int            `json:"count"`        // tasks of the same fleet that are ahead
	OtherFleets map[string]int `json:"other_fleets"` // tasks of each other fleet, at any position
}

// QueuedTask holds the values that order a ready task among the tasks of other shards.
type QueuedTask struct {
	ID         ledger.TaskID  `json:"id"`
	Fleet      string         `json:"fleet"`
	Capability string         `json:"capability"`
	Position   sched.Position `json:"position"`
}

// QueueAhead describes a ready task's position in its shard's queue.
type QueueAhead struct {
	QueueCounts
	Task QueuedTask // zero if the table lacks the task

	Leasing     bool  // the task's lease is being committed
	ShelvedTill int64 // when a deferred task is requeued; 0: not deferred
	InLine      bool  // the task waits for its turn among tasks that keep being released
	Rationed    bool  // the task waits for disk space
	Postponed   bool  // the task's delay was extended, because many tasks keep being released

	Isolation task.Isolation
}

// Ahead returns the queue position of a task. The count leaves out the leases that go to the oldest task.
func (d *Table) Ahead(id ledger.TaskID) (q QueueAhead) {
	q.OtherFleets = map[string]int{}
	d.mu.Lock()
	i, ok := d.find(id)
	if !ok {
		d.mu.Unlock()
		return q
	}
	mine := *d.slot(i)
	position := mine.position()
	q.Task = QueuedTask{id, mine.brief.Fleet, mine.brief.Capability, mine.clusterPosition()}
	q.Rationed = mine.isAside() && slices.Contains(d.mu.ration.lines[mine.brief.Priority], d.handle(i, mine.gen))
	q.InLine = mine.isAside() && !q.Rationed
	q.Postponed = mine.wait != nil && slices.Contains(mine.wait.group.postponed, d.handle(i, mine.gen))
	d.mu.Unlock()
	q.Leasing = mine.leasing
	q.Isolation = mine.brief.Isolation
	if mine.deferred {
		q.ShelvedTill = mine.nextTry
	}
	d.rivals(&mine, func(s *slot) {
		if s.brief.Fleet != mine.brief.Fleet {
			q.OtherFleets[s.brief.Fleet]++
		} else if s.position().Compare(position) < 0 {
			q.Count++
		}
	})
	return q
}

// AheadOf counts this shard's tasks that go before a task of another shard.
func (d *Table) AheadOf(t QueuedTask) (c QueueCounts) {
	const shardBytes = 2 // without them, the IDs of one batch are in the order of submission
	c.OtherFleets = map[string]int{}
	d.rivals(&slot{brief: task.Brief{Capability: t.Capability}}, func(s *slot) {
		order := cmp.Or(s.clusterPosition().Compare(t.Position), bytes.Compare(s.brief.ID[shardBytes:], t.ID[shardBytes:]))
		if s.brief.Fleet != t.Fleet {
			c.OtherFleets[s.brief.Fleet]++
		} else if order < 0 {
			c.Count++
		}
	})
	return c
}

// clusterPosition is like position, but uses the ready time, which is comparable between shards.
func (s *slot) clusterPosition() sched.Position {
	return sched.Position{Band: s.band(), Started: s.started(), ReadyMillis: s.brief.ReadyMillis}
}

// rivals calls fn, with the lock held, for each other queued task in the same scheduler class.
func (d *Table) rivals(of *slot, fn func(*slot)) {
	d.Load()
	var scratch slot
	for from := 0; ; from += scanBatch {
		d.mu.Lock()
		to := min(from+scanBatch, d.mu.slotCount)
		for i := from; i < to; i++ {
			s := d.view(uint32(i), &scratch)
			if s.waits() && !s.deferred && s.brief.Capability == of.brief.Capability && s.brief.ID != of.brief.ID && !s.brief.ID.IsZero() {
				fn(s)
			}
		}
		done := to == d.mu.slotCount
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
func (d *Table) BriefOf(id ledger.TaskID) (b task.Brief, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, ok := d.find(id)
	if ok {
		b = d.slot(i).brief
	}
	return b, ok
}

// ChoiceOf returns why a task's holder was chosen, or nil if unknown.
func (d *Table) ChoiceOf(id ledger.TaskID) *Choice {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i, ok := d.find(id); ok {
		return d.slot(i).why
	}
	return nil
}
