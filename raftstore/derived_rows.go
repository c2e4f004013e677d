package raftstore

import (
	"bytes"
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"
)

// derivedPrefix starts the keys of the rows that a machine can rebuild from its other rows. A damaged table can neither
// be listed nor compacted, so deleting its rows would not remove it. Derived rows therefore share no table with others,
// and the store drops all of a shard's if it finds damage to them when it opens the shard. It does so only for a deriver,
// which must detect their absence in Restore.
const derivedPrefix = "~"

func isDerivedKey(key []byte) bool {
	return len(key) > stateKeyPrefixBytes && bytes.HasPrefix(key[stateKeyPrefixBytes:], []byte(derivedPrefix))
}

func derivedRange(shard uint32) pebble.KeyRange {
	return pebble.KeyRange{Start: stateKey(shard, []byte(derivedPrefix)), End: shardPrefix(shard + 1)}
}

// dropDamagedDerivedRows deletes the tables of a shard's derived rows if one of them is damaged, and reports whether it did.
func (d *stateDB) dropDamagedDerivedRows(shard uint32) (dropped bool, _ error) {
	defer d.derivedChecked.Store(shard, true)
	err := d.reader(shard).Scan([]byte(derivedPrefix), nil, func(_, _ []byte) bool { return true })
	if !errors.Is(err, ErrCorrupt) {
		return false, err
	}
	return true, d.db.Excise(context.Background(), derivedRange(shard))
}

// willDrop reports whether the keys from first to last are derived rows that dropDamagedDerivedRows has yet to check.
// Damage to them needs no repair, so it is not passed to Config.OnDamage.
func (d *stateDB) willDrop(first, last []byte) bool {
	shard := shardOfKey(first)
	_, checked := d.derivedChecked.Load(shard)
	return !checked && isDerivedKey(first) && bytes.Compare(last, derivedRange(shard).End) <= 0
}

// dropDamagedDerivedRows runs before a deriver is restored.
func (s *Store) dropDamagedDerivedRows(shard uint32) error {
	dropped, err := s.state.dropDamagedDerivedRows(shard)
	if dropped && err == nil {
		s.cfg.Logger.Warn("dropped a damaged index, which is rebuilt; no data was lost", "layer", "L5", "shard", shard)
	}
	return err
}

// deriver is an optional interface for a machine that builds derived rows between log entries.
type deriver interface {
	// HasUnsavedDerivedRows reports whether a checkpoint is useful even if no entry was applied since the last one.
	HasUnsavedDerivedRows() bool
}

func (s *shard) hasUnsavedDerivedRows() bool {
	m, ok := s.machine.(deriver)
	return ok && m.HasUnsavedDerivedRows()
}
