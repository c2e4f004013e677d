package task

import "iter"

// Parts returns the contents of p other than its ID, for a caller that stores them in a denser form. shared has all
// fields of the brief but the ID and the times, and must not be modified. It is nil if p is zero. times is opaque.
func (p *PackedBrief) Parts() (shared *Brief, times [16]byte) { return p.shared, p.times }

// SetParts is the inverse of [PackedBrief.Parts].
func (p *PackedBrief) SetParts(shared *Brief, times [16]byte) {
	p.shared = shared
	p.times = times
}

// All yields the tasks of the snapshot in no particular order, including those that Next and Take have returned. It
// may run concurrently with these methods.
func (b *Backlog) All() iter.Seq[PackedBrief] {
	return func(yield func(PackedBrief) bool) {
		for k := range b.sources {
			for _, run := range b.sources[k].runs {
				for i := range run {
					if !yield(run[i].PackedBrief) {
						return
					}
				}
			}
		}
	}
}
