package ledger

import "slices"

// This file reports resource usage to the node, which decides when to write a checkpoint and which work to admit.
// No command depends on it.

// deletedRowBytes approximates the keys and fixed fields of a task's rows.
const deletedRowBytes = 192

// Unsaved describes the changes since the last Freeze.
type Unsaved struct {
	Tasks      int   // changed tasks, which all stay in memory
	FreedBytes int64 // approximate size of the evicted tasks and expired tombstones, before compression
	Erased     bool  // a task was erased; see [Tasks.Purgeable]
}

// Unsaved returns the changes that the next checkpoint will write.
func (t *Tasks) Unsaved() Unsaved {
	return Unsaved{len(t.dirty), t.payloads.freedBytes, len(t.payloads.purged) > 0}
}

// HasReservation reports whether a request repeats a held or queued reservation, and so adds none.
func (t *Tasks) HasReservation(c *Reserve) bool {
	x := c.Reservation
	return t.booked.byID[c.ID] != nil ||
		slices.ContainsFunc(t.booked.spaces[x.space()].candidates(&x), func(b *booking) bool { return b.same(&x) })
}

// DiskBytes estimates the size of a task's rows and payloads before compression. The payloads need not be loaded.
func (t *Task) DiskBytes() int64 {
	s := &t.Spec
	n := deletedRowBytes + len(s.Key) + len(s.Description) + len(s.Input) + len(s.Context) + len(t.Result)
	if t.unloaded != nil {
		for _, ref := range t.unloaded.refs {
			n += int(ref.size)
		}
	}
	return int64(n) + t.Steps.Bytes + t.Steps.FileBytes + int64(t.Steps.Count)*deletedRowBytes
}
