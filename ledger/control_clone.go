package ledger

import "slices"

// Clone returns an independent copy of the state, on which commands can be tried. The copy discards
// its audit records and has no checkpoint to restore. It shares the stored objects, which are immutable.
func (c *Control) Clone() *Control {
	d := NewControl(nil, func([]byte) {})
	d.now, d.previous, d.index = c.now, c.previous, c.index
	d.cluster, d.revisions, d.pitfallBytes = c.cluster, c.revisions, c.pitfallBytes
	d.journal.restore(formats{c.journal.format, c.journal.rules}, c.journal.head)
	for _, p := range c.placements {
		p.Voters, p.Learners = slices.Clone(p.Voters), slices.Clone(p.Learners)
		d.placements = append(d.placements, p)
	}
	for i, codec := range d.tables {
		if codec.table != nil {
			codec.table.copyFrom(c.tables[i].table)
		}
	}
	return d
}
