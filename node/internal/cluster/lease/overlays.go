package lease

import (
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// Overlays returns the leases, and optionally the releases that are not in the log, sorted by task.
func (d *Table) Overlays(withReleases bool) []task.Overlay {
	list := d.unsortedOverlays(withReleases)
	slices.SortFunc(list, func(a, b task.Overlay) int { return a.ID.Compare(b.ID) })
	return list
}

func (d *Table) unsortedOverlays(withReleases bool) (list []task.Overlay) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, h := range d.mu.holders.of {
		for at := h.first; at != 0; at = d.slot(at - 1).next {
			s := d.slot(at - 1)
			o := task.Overlay{ID: s.brief.ID, State: ledger.StateAssigned, Agent: s.lease.Agent}
			if s.lease.Started != 0 {
				o.State = ledger.StateRunning
			}
			if o.Agent != "" {
				list = append(list, o)
			}
		}
	}
	if !withReleases {
		return list
	}
	now := d.Now()
	var unpacked slot
	for _, g := range d.mu.waits.groups {
		for id := range g.tasks {
			i, found := d.indexOf(&id)
			if !found {
				continue
			}
			if s := d.view(i, &unpacked); s.releasedLast() {
				o := task.Overlay{ID: id, State: ledger.StateReady, Agent: s.wait.Agent, Error: s.wait.Error}
				if s.delayed(now) {
					o.State = ledger.StateSubmitted
				}
				list = append(list, o)
			}
		}
	}
	return list
}
