package raftstore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// A purge removes erased data from the store's files. It truncates the log past the erasure, replaces all log
// files, and compacts the state tables that hold older versions of the erased rows.
const (
	purgeDelay = 15 * time.Second // lets one purge serve many erasures, and lets followers catch up
	purgePoll  = time.Second
	// purgeFollowerWait is how long a purge keeps log entries for a lagging follower, which then needs a snapshot.
	purgeFollowerWait = 2 * time.Minute
)

// PurgePending returns how long the oldest unfinished purge has been pending in this process. See [Changes.Purge].
func (s *Store) PurgePending() (age time.Duration, pending bool) { return s.purges.age() }

func (s *Store) purgeLoop() {
	ctx := s.env.ctx
	var retry <-chan time.Time // set after damage has blocked a purge
	for logged := ""; ; {
		select {
		case <-ctx.Done():
			return
		case <-s.purges.due:
		case <-retry:
		}
		if pause(ctx, purgeDelay) != nil {
			return
		}
		err := s.purge(ctx, s.purges.begin())
		retry = nil
		if errors.Is(err, ErrCorrupt) {
			s.purges.postpone()
			retry = time.After(damageRetryInterval)
			s.cfg.Logger.Error("raftstore: erased data may remain in a damaged file; on a single node, take a backup and restore it", "layer", "L7", "error", err)
			continue
		}
		if err = errors.Join(err, s.purges.end(err == nil)); err != nil && err.Error() != logged && ctx.Err() == nil && !errors.Is(err, ErrStopped) {
			logged = err.Error()
			s.cfg.Logger.Warn("raftstore: cannot remove erased data from the files; retrying", "layer", "L7", "error", logged)
		}
	}
}

func pause(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *Store) purge(ctx context.Context, job purgeJob) error {
	for _, sh := range s.all() {
		if err := s.truncatePast(ctx, sh, job.upTo[sh.id]); err != nil {
			return err
		}
	}
	if err := s.logDB.Purge(); err != nil {
		return err
	}
	if err := s.state.compactOldVersions(ctx, job.ranges); err != nil {
		return err
	}
	return s.awaitDeletedTables(ctx)
}

// truncatePast truncates a shard's log up to index, as soon as no peer needs those entries.
func (s *Store) truncatePast(ctx context.Context, sh *shard, index uint64) error {
	for began := time.Now(); index > 0; {
		done, err := callOnShard(ctx, sh, func(answer func(bool, error)) {
			answer(sh.truncateUpTo(index, time.Since(began) < purgeFollowerWait))
		})
		if done || err != nil {
			return err
		}
		if err := pause(ctx, purgePoll); err != nil {
			return err
		}
	}
	return nil
}

// truncateUpTo reports whether the log now starts after index. It keeps the entries that follow a snapshot in
// transit, because the transfer would otherwise start over, possibly forever.
func (s *shard) truncateUpTo(index uint64, keepForFollowers bool) (bool, error) {
	index = min(index, s.log.checkpoint.index) // lower if a crash preceded the checkpoint; replay then asks again
	if index <= s.log.truncated {
		return true, nil
	}
	needed := uint64(math.MaxUint64)
	if keepForFollowers {
		needed = s.retained(s.replica.slowestActive(s.log.truncated))
	}
	for _, from := range s.streams {
		needed = min(needed, from)
	}
	if needed < index {
		return false, nil
	}
	return true, s.log.truncate(index)
}

// compactOldVersions compacts until each range has only one version of the rows that exist now, and until no
// table is virtual. The file behind a virtual table still holds the rows that a snapshot or a drop replaced.
// The store opens no Pebble snapshots, so a table never holds two versions of a row.
func (d *stateDB) compactOldVersions(ctx context.Context, ranges []KeyRange) error {
	d.life.RLock()
	defer d.life.RUnlock()
	if d.life.closed {
		return ErrStopped
	}
	levels, err := d.db.SSTables()
	var newest pebble.SeqNum
	for _, t := range slices.Concat(levels...) {
		newest = max(newest, t.LargestSeqNum)
	}
	var damage error
	for _, r := range ranges {
		for err == nil && bytes.Compare(r.First, r.Last) <= 0 {
			shared, found := firstOverlap(slices.Concat(levels...), r, newest)
			if !found {
				break
			}
			end := append(slices.Clone(shared.Last), 0)
			err = d.compact(ctx, shared.First, end)
			if errors.Is(err, ErrCorrupt) {
				damage, err = err, nil
				r.First = end
			}
			if err == nil {
				levels, err = d.db.SSTables()
			}
		}
	}
	for err == nil {
		tables := slices.Concat(levels...)
		i := slices.IndexFunc(tables, func(t pebble.SSTableInfo) bool { return t.Virtual })
		if i < 0 {
			break
		}
		if err = d.rewrite(ctx, &tables[i]); err == nil {
			levels, err = d.db.SSTables()
		}
	}
	return cmp.Or(err, damage)
}

// firstOverlap returns the first keys of r that two tables with rows up to a sequence number both span.
// It reorders tables.
func firstOverlap(tables []pebble.SSTableInfo, r KeyRange, upTo pebble.SeqNum) (shared KeyRange, found bool) {
	before := func(t *pebble.SSTableInfo, key []byte) bool {
		c := bytes.Compare(t.Largest.UserKey, key)
		return c < 0 || c == 0 && t.Largest.IsExclusiveSentinel()
	}
	tables = slices.DeleteFunc(tables, func(t pebble.SSTableInfo) bool {
		return t.SmallestSeqNum > upTo || before(&t, r.First) || bytes.Compare(t.Smallest.UserKey, r.Last) > 0
	})
	slices.SortFunc(tables, func(a, b pebble.SSTableInfo) int { return bytes.Compare(a.Smallest.UserKey, b.Smallest.UserKey) })
	for i := 1; i < len(tables); i++ {
		if a, b := &tables[i-1], &tables[i]; !before(a, b.Smallest.UserKey) {
			return KeyRange{slices.MaxFunc([][]byte{r.First, b.Smallest.UserKey}, bytes.Compare),
				slices.MinFunc([][]byte{r.Last, a.Largest.UserKey, b.Largest.UserKey}, bytes.Compare)}, true
		}
	}
	return shared, false
}

// rewrite forces a table through a compaction. Pebble leaves a table of the last level alone unless a newer one
// overlaps it, so rewrite adds one that deletes range keys, of which the store has none.
func (d *stateDB) rewrite(ctx context.Context, table *pebble.SSTableInfo) error {
	first, end := table.Smallest.UserKey, append(slices.Clone(table.Largest.UserKey), 0)
	t := tableSet{d: d, name: "purge"}
	err := t.open()
	if err == nil {
		err = errors.Join(t.w.RangeKeyDelete(first, end), t.cut())
	}
	if err != nil {
		return errors.Join(err, t.abort())
	}
	if err := d.db.Ingest(ctx, t.paths); err != nil {
		return err
	}
	return d.compact(ctx, first, end)
}

// awaitDeletedTables waits until the files of replaced tables are deleted. A backup or a snapshot transfer keeps
// those that it reads.
func (s *Store) awaitDeletedTables(ctx context.Context) error {
	var waiting []string
	for wait := time.Millisecond; ; wait = min(2*wait, purgePoll) {
		unused, err := s.state.unusedFiles(s.path("state"))
		if err != nil {
			return err
		}
		if waiting != nil { // newer files are from later compactions
			unused = slices.DeleteFunc(unused, func(name string) bool { return !slices.Contains(waiting, name) })
		}
		if waiting = unused; len(waiting) == 0 {
			return syncDir(s.fs, s.path("state"))
		}
		if err := pause(ctx, wait); err != nil {
			return err
		}
	}
}

// unusedFiles lists the table files in dir that are not part of the state.
func (d *stateDB) unusedFiles(dir string) ([]string, error) {
	d.updateSpares()
	d.life.RLock()
	defer d.life.RUnlock()
	if d.life.closed {
		return nil, ErrStopped
	}
	names, err := d.fs.List(dir)
	if err != nil {
		return nil, err
	}
	levels, err := d.db.SSTables()
	used := map[string]bool{}
	for _, t := range slices.Concat(levels...) {
		used[fmt.Sprintf("%s.sst", t.BackingSSTNum)] = true
	}
	return slices.DeleteFunc(names, func(name string) bool { return used[name] || !strings.HasSuffix(name, ".sst") }), err
}
