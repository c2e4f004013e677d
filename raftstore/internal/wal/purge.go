package wal

// Purge removes from the disk every entry that was dropped before the call. It moves the live entries to new
// files, and deletes the old files instead of recycling them.
func (l *Log) Purge() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.awaitTurnLocked()
	before := l.mu.end
	l.purgeBefore = before
	l.surplus, l.spares = append(l.surplus, l.spares...), nil
	var b Batch
	b.Delete(nil) // changes nothing, but starts a new file
	if _, err := l.appendLocked(&b, b.sum()); err != nil {
		return err
	}
	for l.mu.err == nil && (l.mu.segments[0].start < before || len(l.surplus) > 0) {
		l.writeLocked(spareSegments)
		l.awaitTurnLocked()
	}
	if l.mu.err != nil {
		return l.mu.err
	}
	l.mu.Unlock()
	defer l.mu.Lock()
	return l.syncDir(l.cfg.Dir)
}

// awaitTurnLocked waits until no goroutine is the writer.
func (l *Log) awaitTurnLocked() {
	for l.mu.writing {
		l.mu.turn.Wait()
	}
}
