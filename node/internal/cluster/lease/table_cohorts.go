package lease

import (
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// Every console page, metrics scrape and status request counts the table, and must not read a whole backlog for that.
// A packed slot cannot change, so a count divides each span of slots into cohorts of similar tasks, and later counts read
// one slot of each cohort. Invariants:
//
//   - Packing, unpacking or adding a slot discards the cohorts of its span.
//   - A slot that can change in another way, because it is unpacked or has a wait, is a cohort of its own.

// spanSlots is the number of slots in a span.
const spanSlots = 1024

// cohort stands for the slots of a span that have one cohortKey. Its positions are relative to the span.
type cohort struct {
	oldest, newest uint16 // by waitingSince
	slots          uint16
}

type cohortKey struct {
	taskClass
	state ledger.State
	self  bool
}

// waitingSince returns when a task began to wait for an agent or an approver.
func waitingSince(b *task.Brief) int64 {
	if b.State == ledger.StateReady {
		return b.ReadyMillis
	}
	return b.CreatedMillis
}

func (x *packedSlots) discardCohorts(slot uint32) {
	if span := int(slot / spanSlots); span < len(x.cohorts) {
		x.cohorts[span] = nil
	}
}

// formCohorts reads the slots of a span.
func (d *Table) formCohorts(first, end uint32) (list []cohort) {
	type forming struct {
		at             int // in list
		oldest, newest int64
	}
	byKey := map[cohortKey]*forming{}
	var f *forming
	var last cohortKey
	var scratch slot
	for i := first; i < end; i++ {
		s, position := d.view(i, &scratch), uint16(i-first)
		if s != &scratch || s.wait != nil {
			list = append(list, cohort{position, position, 1})
			continue
		}
		b := &s.brief
		key, since := cohortKey{taskClass{b.Fleet, b.Capability}, b.State, b.Self}, waitingSince(b)
		if key != last { // adjacent slots are often similar
			last = key
			f = byKey[key]
		}
		if f == nil {
			f = &forming{len(list), since, since}
			byKey[key] = f
			list = append(list, cohort{position, position, 0})
		}
		c := &list[f.at]
		c.slots++
		if since < f.oldest {
			f.oldest = since
			c.oldest = position
		} else if since > f.newest {
			f.newest = since
			c.newest = position
		}
	}
	return list
}

// cohortScan visits all tasks of a table that have a slot. It holds the table's lock for one span at a time.
type cohortScan struct {
	// visit receives the oldest of a number of tasks. It must not retain the slot.
	visit func(s *slot, tasks int)
	// differ, if set, reports whether the tasks of a cohort need separate visits, given the range of their waitingSince.
	differ func(oldest, newest int64) bool

	read    int // slots
	scratch slot
}

func (c *cohortScan) run(d *Table) {
	for span := 0; c.visitSpan(d, span); span++ {
	}
}

func (c *cohortScan) visitSpan(d *Table, span int) (exists bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	first, end := uint32(span*spanSlots), uint32(min((span+1)*spanSlots, d.mu.slotCount))
	if first >= end {
		return false
	}
	x := &d.mu.packed
	for span >= len(x.cohorts) {
		x.cohorts = append(x.cohorts, nil)
	}
	if x.cohorts[span] == nil {
		x.cohorts[span] = d.formCohorts(first, end)
		c.read += int(end - first)
	}
	since := func(position uint16) int64 { return waitingSince(&d.view(first+uint32(position), &c.scratch).brief) }
	mixed := func(g cohort) bool { return g.slots > 1 && c.differ(since(g.oldest), since(g.newest)) }
	if c.differ != nil && slices.ContainsFunc(x.cohorts[span], mixed) {
		for i := first; i < end; i++ {
			c.visitSlot(d, i, 1)
		}
		return true
	}
	for _, g := range x.cohorts[span] {
		c.visitSlot(d, first+uint32(g.oldest), int(g.slots))
	}
	return true
}

func (c *cohortScan) visitSlot(d *Table, i uint32, tasks int) {
	c.read++
	if s := d.view(i, &c.scratch); !s.brief.ID.IsZero() {
		c.visit(s, tasks)
	}
}
