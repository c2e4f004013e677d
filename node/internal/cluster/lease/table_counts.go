package lease

import (
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
)

// TableCounts holds a lease table's task counts for one capability.
type TableCounts struct {
	Queued, Leased, Delayed int
	Assigned, Running       int   // leased tasks that are still ready in the ledger
	Offered                 int   // queued tasks, excluding self-declared actions
	Oldest                  int64 // when the oldest Offered task became ready, in ms; 0 if there is none
	Asked                   int64 // creation time of the oldest task awaiting approval
}

// Counting a million tasks takes tens of milliseconds, and every console page, metrics scrape and
// status request needs the counts. Large tables cache them, to limit counting to about 1% of the
// time.
const (
	countedMany  = 100_000
	countedFor   = time.Second
	countedMost  = 5 * time.Second
	countedShare = 100
)

// countCache caches a table's task counts.
type countCache struct {
	sync.Mutex           // held while counting
	until      time.Time // cache expiry
	list       map[taskClass]*TableCounts
}

// Counts adds the number of open tasks per capability to the given map. It scans in batches so that it does
// not block leasing.
func (d *Table) Counts(into map[string]*TableCounts) {
	d.CountFleets(func(string) bool { return true }, into)
}

// CountFleets is like [Table.Counts] for the fleets that include accepts.
func (d *Table) CountFleets(include func(fleet string) bool, into map[string]*TableCounts) {
	d.counted.Lock()
	defer d.counted.Unlock()
	d.mu.Lock()
	many := len(d.mu.slots) >= countedMany
	d.mu.Unlock()
	if from := time.Now(); !many || from.After(d.counted.until) {
		d.counted.list = map[taskClass]*TableCounts{}
		for at := 0; d.countRun(at, d.counted.list); at += scanBatch {
		}
		now := time.Now()
		d.counted.until = now.Add(min(max(countedFor, countedShare*now.Sub(from)), countedMost))
	}
	for class, c := range d.counted.list {
		if !include(class.fleet) {
			continue
		}
		sum := into[class.capability]
		if sum == nil {
			sum = &TableCounts{}
			into[class.capability] = sum
		}
		sum.Queued, sum.Leased, sum.Delayed, sum.Offered = sum.Queued+c.Queued, sum.Leased+c.Leased, sum.Delayed+c.Delayed, sum.Offered+c.Offered
		sum.Assigned, sum.Running = sum.Assigned+c.Assigned, sum.Running+c.Running
		sum.Oldest, sum.Asked = Earlier(sum.Oldest, c.Oldest), Earlier(sum.Asked, c.Asked)
	}
}

func (d *Table) countRun(from int, into map[taskClass]*TableCounts) (more bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if from == 0 {
		d.mu.suspended.count(into)
	}
	var c *TableCounts
	var scratch slot
	var last taskClass
	now := d.Now()
	for i := from; i < min(from+scanBatch, len(d.mu.slots)); i++ {
		s := d.view(uint32(i), &scratch)
		if s.brief.ID.IsZero() {
			continue
		}
		if class := (taskClass{s.brief.Fleet, s.brief.Capability}); c == nil || class != last { // adjacent slots often share a capability
			last = class
			if c = into[last]; c == nil {
				c = &TableCounts{}
				into[last] = c
			}
		}
		switch {
		case s.lease.Agent != "":
			c.Leased++
			if s.brief.State == ledger.StateReady && s.lease.Started == 0 {
				c.Assigned++
			} else if s.brief.State == ledger.StateReady {
				c.Running++
			}
		case s.brief.State == ledger.StateReady && !s.delayed(now):
			if c.Queued++; !s.brief.Self {
				c.Offered++
				c.Oldest = Earlier(c.Oldest, s.brief.ReadyMillis)
			}
		default:
			c.Delayed++
			if s.brief.State == ledger.StateAwaitingApproval {
				c.Asked = Earlier(c.Asked, s.brief.CreatedMillis)
			}
		}
	}
	return from+scanBatch < len(d.mu.slots)
}

// EachWaiting calls visit for each task that is offered to agents or awaits approval. It holds the table's lock for
// one batch at a time, and visit must not retain its argument.
func (d *Table) EachWaiting(visit func(*ledger.Brief)) {
	for at := 0; d.visitWaiting(at, visit); at += scanBatch {
	}
}

func (d *Table) visitWaiting(from int, visit func(*ledger.Brief)) (more bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var scratch slot
	now := d.Now()
	for i := from; i < min(from+scanBatch, len(d.mu.slots)); i++ {
		s := d.view(uint32(i), &scratch)
		if s.brief.ID.IsZero() || s.lease.Agent != "" {
			continue
		}
		offered := s.brief.State == ledger.StateReady && !s.delayed(now) && !s.brief.Self
		if offered || s.brief.State == ledger.StateAwaitingApproval {
			visit(&s.brief)
		}
	}
	return from+scanBatch < len(d.mu.slots)
}

// Earlier returns the earlier of two times, treating 0 as unset.
func Earlier(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}
