package sim

// This file simulates fsync failures. After one, the node exits, as a real store does. The unsynced data
// never reaches the disk but stays readable in the page cache until power is lost. When a log is opened, it
// must therefore rewrite its tail before relying on it.

// failSync simulates a failed fsync and crashes the node. It does nothing if all records are already synced.
func (s *sim) failSync(n *node) {
	if !n.up || len(n.disk.wal) == 0 {
		return
	}
	s.tracef("an fsync of node %d fails", n.id)
	seen := n.disk.wal
	if s.diskRNG.IntN(3) == 0 {
		n.crash() // power is lost too
		return
	}
	n.disk.wal = nil
	n.crash()
	if s.plant == PlantTailTrusted {
		n.disk.seen = seen
		return
	}
	n.disk.wal = seen
	n.disk.sync()
}

// readableLog returns a shard's log as read at the next start, including records that are readable but not
// durable.
func (d *disk) readableLog(shard uint32) *logImage {
	l := d.durable[shard].clone()
	for i := range d.seen {
		if d.seen[i].shard == shard {
			d.seen[i].apply(l)
		}
	}
	return l
}
