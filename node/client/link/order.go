package link

// Copies must enter the receiver's queue as their originals would leave the origin's: by priority, and then by age. The
// receiver keeps the order of a request, but it leases carriers in any order, above all after an outage. The link therefore
// sorts the leased carriers, and sends no copy while the carrier of an earlier task is on its way.

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
)

// maxCarrierWait limits how long a missing carrier delays the copies behind it.
const maxCarrierWait = 15 * time.Second

// position is a held task's place in the origin's queue. A task that was not described yet precedes all others.
type position struct {
	band        int    // 1 for the highest priority; 0: unknown
	readyMillis int64  // 0 at an origin of an older release
	taken       uint64 // the order in which the link took it
}

var priorities = []string{"critical", "high", "", "low"}

func (p *position) describe(t *api.LinkTask) {
	p.band = 1 + slices.Index(priorities, t.Priority)
	if p.band == 0 {
		p.band = 1 + len(priorities)
	}
	p.readyMillis = t.ReadyMillis
}

func byPosition(a, b *heldTask) int {
	p, q := &a.position, &b.position
	return cmp.Or(cmp.Compare(p.band, q.band), cmp.Compare(p.readyMillis, q.readyMillis), cmp.Compare(p.taken, q.taken))
}

// expectedCarrier is a carrier that the link has opened or released, and that a poll has not delivered since.
type expectedCarrier struct {
	released uint64 // the epoch that has ended; 0 for a new carrier
	until    time.Time
}

func (d *direction) expect(carriers ...api.Held) {
	for _, c := range carriers {
		d.expected[c.TaskID] = expectedCarrier{released: c.Epoch, until: time.Now().Add(maxCarrierWait)}
	}
}

// noteArrivals updates the expected carriers. It drops a lease that was released while a poll was delivering it.
func (d *direction) noteArrivals() {
	d.toCopy = slices.DeleteFunc(d.toCopy, func(c api.LeasedCarrier) bool { return c.Epoch == d.expected[c.CarrierID].released })
	for _, list := range [][]api.LeasedCarrier{d.toCopy, d.toReport} {
		for i := range list {
			delete(d.expected, list[i].CarrierID)
		}
	}
	now := time.Now()
	maps.DeleteFunc(d.expected, func(id string, x expectedCarrier) bool { return d.carriers[id] == nil || !now.Before(x.until) })
}

// sortCopies sorts toCopy, and removes and returns the carriers that are no longer needed.
func (d *direction) sortCopies() (obsolete []api.LeasedCarrier) {
	d.toCopy = slices.DeleteFunc(d.toCopy, func(c api.LeasedCarrier) bool {
		needed := d.taskOf(&c) != nil
		if !needed {
			obsolete = append(obsolete, c)
		}
		return !needed
	})
	slices.SortStableFunc(d.toCopy, func(a, b api.LeasedCarrier) int { return byPosition(d.held[a.TaskID], d.held[b.TaskID]) })
	return obsolete
}

// copiesInTurn returns the start of the sorted toCopy that no expected carrier precedes. If one precedes all, it sets copyAt.
func (d *direction) copiesInTurn() []api.LeasedCarrier {
	list := d.toCopy
	for id, x := range d.expected {
		c := d.carriers[id]
		if c == nil || d.held[c.TaskID] == nil {
			continue
		}
		for len(list) > 0 && byPosition(d.held[c.TaskID], d.held[list[len(list)-1].TaskID]) < 0 {
			list = list[:len(list)-1]
			if len(list) == 0 {
				d.copyAt = x.until
			}
		}
	}
	return list
}

// precededBy reports whether an earlier task has a carrier that still needs its copy. If that carrier is expected, until
// is the end of the wait for it.
func (d *direction) precededBy(h *heldTask) (preceded bool, until time.Time) {
	precedes := func(taskID string) bool { return d.held[taskID] != nil && byPosition(d.held[taskID], h) < 0 }
	for id, x := range d.expected {
		if c := d.carriers[id]; c != nil && precedes(c.TaskID) {
			return true, x.until
		}
	}
	return slices.ContainsFunc(d.toCopy, func(c api.LeasedCarrier) bool { return precedes(c.TaskID) }), time.Time{}
}

// awaitTurn returns true if a task can be carried now. Otherwise it makes sure that the link wakes up in time.
func (d *direction) awaitTurn(h *heldTask) bool {
	preceded, until := d.precededBy(h)
	if len(d.toCopy) == 0 {
		d.copyAt = until
	}
	return !preceded
}

// shedPayloads forgets the payloads of the uploads whose turn comes last, so that the link has room to take an urgent task.
// Reading them from the site again costs nothing on the line.
func (d *direction) shedPayloads() {
	var loaded []*heldTask
	var size int
	for _, h := range d.held {
		if h.isLoaded() {
			loaded = append(loaded, h)
			size += h.task.Copy.Size()
		}
	}
	if size <= maxLoadedBytes || d.origin.isHub() {
		return
	}
	slices.SortFunc(loaded, byPosition)
	for i := len(loaded) - 1; i > 0 && size > maxLoadedBytes; i-- {
		size -= loaded[i].task.Copy.Size()
		loaded[i].task.Copy = nil
	}
}
