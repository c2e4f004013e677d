package raftstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/big"
	"slices"

	"github.com/cockroachdb/pebble/v2/sstable"
)

// Pebble's iterators merge all tables, so one damaged block hides every row in its key range, which may be a
// whole shard. Point lookups do better: they stop at the newest table that has the key, and Bloom filters skip the
// others. They also fail rather than return an outdated value. To rescue a shard, readableKeys therefore lists the
// keys of each table separately, and the caller looks up each one.

// readableKeys returns the sorted keys of a shard that appear in any readable block, including deleted keys,
// and the paths of the damaged tables. dir is the database's directory.
func (d *stateDB) readableKeys(dir string, shard uint32) (keys, damaged []string, err error) {
	levels, err := d.db.SSTables()
	if err != nil {
		return nil, nil, err
	}
	lower, upper := stateKey(shard, nil), shardPrefix(shard+1)
	add := func(key []byte) { keys = append(keys, string(key[len(lower):])) }
	for _, table := range slices.Concat(levels...) {
		if bytes.Compare(table.Largest.UserKey, lower) < 0 || bytes.Compare(table.Smallest.UserKey, upper) >= 0 {
			continue
		}
		path := d.fs.PathJoin(dir, fmt.Sprintf("%s.sst", table.BackingSSTNum))
		if containPanic(func() error { return d.tableKeys(path, lower, upper, add) }) != nil {
			damaged = append(damaged, path)
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys), damaged, nil
}

// tableKeys passes a table's readable keys in [lower, upper) to add. It returns an error if it skipped any.
func (d *stateDB) tableKeys(path string, lower, upper []byte, add func(key []byte)) (damage error) {
	f, err := d.fs.Open(path)
	if err != nil {
		return err
	}
	file, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	table, err := sstable.NewReader(context.Background(), file, d.opts.MakeReaderOptions())
	if err != nil {
		return errors.Join(err, file.Close())
	}
	defer table.Close()
	for at := bytes.Clone(lower); at != nil; at = nextBlock(table, at, upper) {
		it, err := table.NewIter(sstable.NoTransforms, nil, upper, sstable.AssertNoBlobHandles)
		if err != nil {
			return err
		}
		for row := it.SeekGE(at, 0); row != nil; row = it.Next() {
			at = append(at[:0], row.K.UserKey...)
			add(at)
		}
		if err = errors.Join(it.Error(), it.Close()); err == nil {
			break
		}
		damage = err
	}
	return damage
}

// blockSearchBytes is the length of the keys among which nextBlock searches.
const blockSearchBytes = 64

// nextBlock returns a key at the start of the block after key's, or nil if there is none below upper. Pebble
// exposes a table's index only through size estimates, so it searches for the key at which the estimate grows.
func nextBlock(table *sstable.Reader, key, upper []byte) []byte {
	own, err := table.EstimateDiskUsage(key, key, sstable.NoReadEnv)
	if err != nil {
		return nil
	}
	number := func(key []byte) *big.Int {
		var padded [blockSearchBytes]byte
		copy(padded[:], key)
		return new(big.Int).SetBytes(padded[:])
	}
	var next []byte
	for low, high := number(key), number(upper); ; {
		middle := new(big.Int).Add(low, high)
		middle.Rsh(middle, 1)
		if middle.Cmp(low) <= 0 {
			return next
		}
		probe := middle.FillBytes(make([]byte, blockSearchBytes))
		if size, err := table.EstimateDiskUsage(key, probe, sstable.NoReadEnv); err != nil || size > own {
			high, next = middle, probe
		} else {
			low = middle
		}
	}
}

// containPanic returns a panic of fn as ErrCorrupt. Pebble reports some damage, such as a missing table, as fatal.
func containPanic(fn func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%v: %w", p, ErrCorrupt)
		}
	}()
	return fn()
}
