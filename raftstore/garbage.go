package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"

	"github.com/cockroachdb/pebble/v2"
)

// Deleted rows, truncated log entries and spare log files stay on disk until later writes displace them. A store that
// rejects new work gets no such writes, so it reclaims this garbage itself.
//
// Compaction rewrites live rows, so it waits until the garbage is a share of the directory, which falls as space runs out.
const (
	minGarbageBytes  = 16 << 20 // with ample space, less is never compacted; with low space, this much always is
	ampleGarbagePart = 2
	tightGarbagePart = 16
	lowGarbagePart   = 128
)

// minOldDeletions is the number of deletions that justify a table of their own.
const minOldDeletions = 16

// Reclaim frees the disk space of deleted data now, and returns a new measurement. It writes the state checkpoints that
// an [Advisor] asks for, truncates the logs, deletes spare log files and compacts the state. The store does the same by
// itself while space is tight, except that it leaves the checkpoints to their interval.
func (s *Store) Reclaim(ctx context.Context) (Space, error) {
	if !s.started.Load() {
		return s.Space(), fmt.Errorf("raftstore: reclaim: %w", ErrStopped)
	}
	for _, sh := range s.all() {
		_, err := callOnShard(ctx, sh, func(answer func(struct{}, error)) {
			if sh.checkpointNeed() == NeedNone && sh.frozen.index == 0 {
				answer(struct{}{}, nil)
				return
			}
			sh.demands = append(sh.demands, checkpointRequest{sh.replica.applied, answer})
			sh.completeCheckpointRequests()
		})
		if err != nil {
			return s.Space(), fmt.Errorf("raftstore: shard %d: reclaim: %w", sh.id, err)
		}
	}
	if err := s.reclaim(ctx, true); err != nil {
		return s.Space(), fmt.Errorf("raftstore: reclaim: %w", err)
	}
	return s.Space(), nil
}

func (s *Store) reclaimLoop() {
	for logged := ""; ; {
		select {
		case <-s.env.ctx.Done():
			return
		case <-s.watch.due:
		}
		err := s.reclaim(s.env.ctx, false)
		if err != nil && err.Error() != logged && s.env.ctx.Err() == nil && !errors.Is(err, ErrStopped) {
			logged = err.Error()
			s.cfg.Logger.Warn("raftstore: cannot reclaim disk space", "layer", "L5", "error", logged)
		}
	}
}

// reclaim shrinks the log and the state. If eager is set, it compacts any amount of deleted rows.
func (s *Store) reclaim(ctx context.Context, eager bool) error {
	select {
	case s.watch.turn <- struct{}{}:
		defer func() { <-s.watch.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if s.watch.level() >= SpaceTight {
		for _, sh := range s.all() {
			if _, err := callOnShard(ctx, sh, func(answer func(struct{}, error)) { sh.shortenLog(); answer(struct{}{}, nil) }); err != nil {
				return err
			}
		}
		if err := s.logDB.Shrink(); err != nil {
			return err
		}
	}
	s.checkSpace()
	compacted, err := s.state.compactGarbage(ctx, s, eager)
	if compacted {
		brief, cancel := context.WithTimeout(ctx, purgePoll)
		defer cancel()
		_ = s.awaitDeletedTables(brief) // a reader may keep a table open; a later check then sees the space
		s.checkSpace()
	}
	return err
}

func (d *stateDB) addGarbage(bytes int64) { d.garbage.Add(bytes) }

func (d *stateDB) garbageBytes() int64 { return d.garbage.Load() }

// compactGarbage compacts the tables that shadow older rows, if that is worth its writes. The caller must hold watch.turn.
func (d *stateDB) compactGarbage(ctx context.Context, s *Store, eager bool) (compacted bool, err error) {
	space := s.Space()
	d.life.RLock()
	defer d.life.RUnlock()
	if d.life.closed {
		return false, ErrStopped
	}
	m, freed := d.db.Metrics(), d.garbage.Load()
	var due bool
	switch garbage := freed + m.Levels[0].TablesSize; space.Level { // most of level 0 replaces older rows
	case SpaceAmple:
		due = freed >= max(minGarbageBytes, m.Total().TablesSize/ampleGarbagePart)
	case SpaceTight:
		due = garbage >= space.UsedBytes/tightGarbagePart || !s.watch.compacted
	default:
		due = garbage >= min(space.UsedBytes/lowGarbagePart, minGarbageBytes) || !s.watch.compacted
	}
	if space.Pinned || !due && !(eager && freed > 0) {
		return false, nil
	}
	tables, err := d.shadowingTables()
	if pebble.IsCorruptionError(err) { // of a table's properties; the other compactions still free space
		return false, nil
	}
	if err != nil {
		return false, err
	}
	whole, dead := true, max(freed, int64(m.Table.Garbage.PointDeletionsBytesEstimate))
	for _, t := range tables {
		first, end := t.Smallest.UserKey, append(slices.Clone(t.Largest.UserKey), 0)
		size, err := d.db.EstimateDiskUsage(first, end)
		if pebble.IsCorruptionError(err) {
			continue
		}
		if err != nil {
			return compacted, err
		}
		if free := s.freeBytes(); free >= 0 && int64(size)-dead > free-free/4 { // the output exists before the input is deleted
			whole = false
			continue
		}
		err = d.compact(ctx, first, end)
		if errors.Is(err, ErrCorrupt) {
			continue
		}
		if err != nil {
			return compacted, err
		}
		compacted = true
	}
	if whole {
		d.garbage.Add(-freed)
		s.watch.compacted = true
	}
	return compacted, nil
}

// shadowingTables lists level 0 and the other tables with deletions above the last level. Those with only deletions
// come first, because compacting them makes room for the others.
func (d *stateDB) shadowingTables() (list []pebble.SSTableInfo, err error) {
	levels, err := d.db.SSTables(pebble.WithProperties())
	if err != nil {
		return nil, err
	}
	for level, tables := range levels[:len(levels)-1] {
		for _, t := range tables {
			if level == 0 || t.Properties.NumDeletions > 0 {
				list = append(list, t)
			}
		}
	}
	puts := func(t pebble.SSTableInfo) uint64 { return t.Properties.NumEntries - t.Properties.NumDeletions }
	slices.SortStableFunc(list, func(a, b pebble.SSTableInfo) int { return cmp.Compare(puts(a), puts(b)) })
	return list, nil
}

// oldDeletions sorts the rows of a kind, writes the deletions at their start to a separate table, and returns the rest.
// If keys ascend with time, a table with those deletions and new rows would overlap every row in between.
func (t *tableSet) oldDeletions(shard uint32, rows *rowSet, kind int) (rest []rowRef, err error) {
	sorted, n := rows.sorted(kind), 0
	for t.frees && kind != DescendingKind && n < len(sorted) && sorted[n].deleted {
		n++
	}
	if n < minOldDeletions {
		return sorted, nil
	}
	return sorted[n:], errors.Join(t.cut(), t.rows(shard, rows, sorted, 0, n), t.cut())
}

// A table of deletions spans about this part of the data between the first and the last one, or at least minSpanBytes.
const (
	deletionSpanPart = 16
	minSpanBytes     = 4 << 20
)

// splitDeletions returns the indexes at which the tables of the deletions sorted[from:] start. Compacting a table
// rewrites all rows in its span, and a full disk has no room for a copy of the live rows between distant deletions.
func (t *tableSet) splitDeletions(shard uint32, rows *rowSet, sorted []rowRef, from int) (starts []int) {
	span := func(i, k int) uint64 {
		first, _ := rows.row(sorted[i].rowAt)
		last, _ := rows.row(sorted[k].rowAt)
		size, _ := t.d.db.EstimateDiskUsage(stateKey(shard, first), stateKey(shard, last)) // without an estimate, one table is still correct
		return size
	}
	limit := max(span(from, len(sorted)-1)/deletionSpanPart, minSpanBytes)
	for from < len(sorted) && len(starts) <= deletionSpanPart {
		starts = append(starts, from)
		from += 1 + sort.Search(len(sorted)-from-1, func(k int) bool { return span(from, from+1+k) > limit })
	}
	return starts
}
