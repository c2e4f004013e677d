package lease

import (
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// TableCounts holds a lease table's task counts for one capability.
type TableCounts struct {
	Queued, Leased, Delayed int
	Assigned, Running       int   // leased tasks that are still ready in the ledger
	Offered                 int   // queued tasks, excluding self-declared actions
	Oldest                  int64 // when the oldest Offered task became ready, in ms; 0 if there is none
	Asked                   int64 // creation time of the oldest task awaiting approval
}

// A count reads the spans that have changed; see table_cohorts.go. If it has read countedMany slots, it is
// cached, to limit counting to about 1% of the time.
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
	d.EachCount(func(fleet, capability string, c TableCounts) {
		if !include(fleet) {
			return
		}
		sum := into[capability]
		if sum == nil {
			sum = &TableCounts{}
			into[capability] = sum
		}
		sum.Queued, sum.Leased, sum.Delayed, sum.Offered = sum.Queued+c.Queued, sum.Leased+c.Leased, sum.Delayed+c.Delayed, sum.Offered+c.Offered
		sum.Assigned, sum.Running = sum.Assigned+c.Assigned, sum.Running+c.Running
		sum.Oldest, sum.Asked = Earlier(sum.Oldest, c.Oldest), Earlier(sum.Asked, c.Asked)
	})
}

// EachCount visits the counts of each fleet and capability. It holds no lock while visit runs.
func (d *Table) EachCount(visit func(fleet, capability string, c TableCounts)) {
	for class, c := range d.cachedCounts() {
		visit(class.fleet, class.capability, *c)
	}
}

// cachedCounts returns a map that is never modified.
func (d *Table) cachedCounts() map[taskClass]*TableCounts {
	d.counted.Lock()
	defer d.counted.Unlock()
	if from := time.Now(); from.After(d.counted.until) {
		var read int
		d.counted.list, read = d.countClasses()
		if now := time.Now(); read >= countedMany {
			d.counted.until = now.Add(min(max(countedFor, countedShare*now.Sub(from)), countedMost))
		}
	}
	return d.counted.list
}

// countClasses returns the counts, and the number of slots that it has read.
func (d *Table) countClasses() (counts map[taskClass]*TableCounts, read int) {
	d.Load()
	counts = map[taskClass]*TableCounts{}
	d.mu.Lock()
	d.mu.suspended.count(counts)
	d.mu.Unlock()
	var c *TableCounts
	var last taskClass
	now := d.Now()
	scan := cohortScan{visit: func(s *slot, tasks int) {
		if class := (taskClass{s.brief.Fleet, s.brief.Capability}); c == nil || class != last { // adjacent slots often share a capability
			last = class
			if counts[class] == nil {
				counts[class] = &TableCounts{}
			}
			c = counts[class]
		}
		c.add(s, tasks, now)
	}}
	scan.run(d)
	return counts, scan.read
}

// add counts a cohort, given its oldest slot.
func (c *TableCounts) add(s *slot, tasks int, nowMillis int64) {
	switch {
	case s.lease.Agent != "":
		c.Leased += tasks
		if s.brief.State == ledger.StateReady && s.lease.Started == 0 {
			c.Assigned += tasks
		} else if s.brief.State == ledger.StateReady {
			c.Running += tasks
		}
	case s.brief.State == ledger.StateReady && !s.delayed(nowMillis):
		c.Queued += tasks
		if !s.brief.Self {
			c.Offered += tasks
			c.Oldest = Earlier(c.Oldest, s.brief.ReadyMillis)
		}
	default:
		c.Delayed += tasks
		if s.brief.State == ledger.StateAwaitingApproval {
			c.Asked = Earlier(c.Asked, s.brief.CreatedMillis)
		}
	}
}

// EachWaiting visits the tasks that are offered to agents or await approval, and returns the number of slots that it has
// read. One visit stands for a number of tasks with the same fleet, capability and state, and receives the oldest, unless
// differ is true for the first and the last time at which they began to wait. Both functions run with the table's lock,
// and visit must not retain the brief.
func (d *Table) EachWaiting(differ func(oldest, newest int64) bool, visit func(b *task.Brief, tasks int)) (read int) {
	d.Load()
	now := d.Now()
	scan := cohortScan{differ: differ, visit: func(s *slot, tasks int) {
		offered := s.brief.State == ledger.StateReady && !s.delayed(now) && !s.brief.Self
		if s.lease.Agent == "" && (offered || s.brief.State == ledger.StateAwaitingApproval) {
			visit(&s.brief, tasks)
		}
	}}
	scan.run(d)
	return scan.read
}

// Earlier returns the earlier of two times, treating 0 as unset.
func Earlier(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}
