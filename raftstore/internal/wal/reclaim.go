package wal

import (
	"fmt"
	"slices"
)

// A file can be removed once it has no live entries, the changes that dropped them are durable, and
// all older files are gone. Otherwise replay would resurrect old data. A rarely written shard could
// thus pin the oldest file, and all later ones, forever. When the log exceeds spareSegments files
// plus twice the live data, each write also moves some of the oldest file's live entries to the end
// of the log.
const (
	spareSegments = 4
	rewriteBytes  = 1 << 20 // maximum moved per write
)

// deadLocked unlists and returns the files that can be removed once all appended records are
// durable.
func (l *Log) deadLocked() []*segment {
	n := 0
	for n < len(l.mu.segments)-1 && l.mu.segments[n].live == 0 {
		n++
	}
	dead := l.mu.segments[:n:n]
	l.mu.segments = l.mu.segments[n:]
	return dead
}

// recycle turns dead files into spares. At saturation ten or more die at once, and as many are reused
// before the next call. Spares beyond minSpares that were not reused since the previous call are
// marked for deletion.
func (l *Log) recycle(dead []*segment) error {
	if len(dead) == 0 {
		return nil
	}
	left := max(len(l.spares)-minSpares, 0)
	l.surplus, l.spares = append(l.surplus, l.spares[:left]...), slices.Delete(l.spares, 0, left)
	l.files.Lock()
	defer l.files.Unlock()
	for _, s := range dead {
		if s.file == nil {
			continue // no file was ever created for it
		}
		if err := s.file.Close(); err != nil {
			return err
		}
		spare := l.cfg.FS.PathJoin(l.cfg.Dir, fmt.Sprintf("%016x%s", s.start, spareSuffix))
		if err := l.cfg.FS.Rename(l.path(s.start), spare); err != nil {
			return err
		}
		if len(l.spares) == maxSpares || s.filled > 2*l.cfg.SegmentBytes || s.start < l.purgeBefore {
			l.surplus = append(l.surplus, spare)
		} else {
			l.spares = append(l.spares, spare)
		}
	}
	return nil
}

// deleteSurplus deletes one surplus file. Deletion can take 40 ms on a busy disk and delays the next write,
// so each turn deletes only one.
func (l *Log) deleteSurplus() error {
	n := len(l.surplus) - 1
	if n < 0 {
		return nil
	}
	name := l.surplus[n]
	l.surplus = l.surplus[:n]
	return l.cfg.FS.Remove(name)
}

// oversizedLocked reports whether the log exceeds twice its live data by more than spare files.
func (l *Log) oversizedLocked(spare int64) bool {
	oldest, needed := l.mu.segments[0], int64(0)
	for _, s := range l.mu.segments {
		needed += s.live
	}
	return len(l.mu.segments) > 1 && oldest.file != nil && l.mu.end-oldest.start > spare*l.cfg.SegmentBytes+2*needed
}

// shrinkTurns limits the writes of one Shrink, which a busy log would otherwise keep from returning.
const shrinkTurns = 64

// Shrink deletes the spare files and those without live entries, and empties files that hold few. Unlike the
// same work after a write, it needs no further appends. It does nothing if the log is already small.
func (l *Log) Shrink() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for range shrinkTurns {
		l.awaitTurnLocked()
		dead := len(l.mu.segments) > 1 && l.mu.segments[0].live == 0
		if l.mu.err != nil || len(l.spares)+len(l.surplus) == 0 && !dead && !l.oversizedLocked(1) {
			break
		}
		l.surplus, l.spares = append(l.surplus, l.spares...), nil
		l.writeLocked(1)
	}
	return l.mu.err
}

// Decayed returns a channel that receives an error if an entry cannot be moved out of an old file. The log then grows
// until the caller drops that entry.
func (l *Log) Decayed() <-chan error { return l.decayed }

// rewriteLocked re-appends live entries of the oldest file if the log is too large or is being purged.
// Only the writer may call it.
func (l *Log) rewriteLocked(spare int64) {
	oldest := l.mu.segments[0]
	purging := oldest.start < l.purgeBefore
	shrinking := !oldest.decayed && l.oversizedLocked(spare)
	if l.mu.err != nil || !purging && !shrinking {
		return
	}
	type left struct {
		shard uint32
		index uint64
		place
	}
	var list []left
	size := 0
	for shard, r := range l.mu.runs {
		for i, p := range r.places {
			if p.seg == oldest && size < rewriteBytes {
				list = append(list, left{shard, r.first + uint64(i), p})
				size += int(p.n)
			}
		}
	}
	l.mu.Unlock() // safe: only the writer removes files

	entries := make([][]byte, len(list))
	var err error
	for i, e := range list {
		entries[i] = make([]byte, e.n)
		if err = e.read(entries[i]); err != nil {
			break
		}
	}
	l.mu.Lock()
	if err != nil && !purging {
		oldest.decayed = true
		select {
		case l.decayed <- fmt.Errorf("wal: %s: %w", l.path(oldest.start), err):
		default:
		}
		return
	}
	var b Batch
	for i, e := range list {
		if r := l.mu.runs[e.shard]; err == nil && len(r.places) > 0 && e.index >= r.first && e.index <= r.last() && r.places[e.index-r.first] == e.place {
			b.entry(opMove, e.shard, e.index, nil, entries[i])
		}
	}
	if err == nil && !b.Empty() {
		_, err = l.appendLocked(&b, b.sum())
	}
	if err != nil && l.mu.err == nil {
		l.mu.err = fmt.Errorf("wal: move entries: %w", err)
	}
}
