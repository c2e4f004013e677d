package raftstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
)

// SetAsideDir is the subdirectory in which the caller may keep a damaged store. It is not part of Space.UsedBytes,
// so it never causes pruning or rejections. The caller deletes it when space is short.
const SetAsideDir = "damaged"

// asDamage wraps an error from reading a store's file in ErrCorrupt, unless the environment caused it. Pebble
// does not mark most errors from parsing its files, so the environment's errors are the ones to recognize.
func asDamage(err error) error {
	if err == nil || errors.Is(err, ErrCorrupt) || strings.Contains(err.Error(), "lock held") {
		return err
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok && errno != syscall.ENOENT && !IsMediaError(errno) {
		return err
	}
	return fmt.Errorf("%w: %w", err, ErrCorrupt)
}

// isPayloadKey reports whether a database key belongs to a row of DescendingKind. Such rows never share a table
// with others, so that damage to one cannot hide a row that the machine needs to start.
func isPayloadKey(key []byte) bool {
	return len(key) > stateKeyPrefixBytes && key[stateKeyPrefixBytes] >= DescendingKind
}

// isPayloadRange reports whether all keys from first to last belong to payloads.
func isPayloadRange(first, last []byte) bool {
	return isPayloadKey(first) && shardOfKey(first) == shardOfKey(last)
}

func shardOfKey(key []byte) uint32 {
	if len(key) < len(shardPrefix(0)) {
		return 0
	}
	return binary.BigEndian.Uint32(key[1:])
}

// splitAtPayloads is the pebble.SpanPolicyFunc that keeps payloads and derived rows apart in compactions.
func splitAtPayloads(first []byte) (policy pebble.SpanPolicy, end []byte, err error) {
	if len(first) < len(shardPrefix(0)) {
		return policy, nil, nil
	}
	shard := shardOfKey(first)
	end = stateKey(shard, []byte{DescendingKind})
	if derived := derivedRange(shard); bytes.Compare(first, derived.Start) >= 0 {
		end = derived.End
	} else if bytes.Compare(first, end) >= 0 {
		end = derived.Start
	}
	return policy, end, nil
}

// irreparableError is damage to the only copy of a row. A machine may continue without the row, because it cannot
// diverge from another voter.
type irreparableError struct{ error }

func (e irreparableError) Unwrap() error { return e.error }

// Irreparable lets a machine recognize the error without importing this package.
func (irreparableError) Irreparable() {}

// isOnlyCopy reports whether this store continues after damage, and is the shard's only voter.
func (d *stateDB) isOnlyCopy(shard uint32) bool {
	c, found, _ := d.checkpoint(shard)
	return found && slices.Equal(c.conf.GetVoters(), []uint64{d.tolerantID})
}

// IncompleteSnapshots counts the backups and snapshots that have omitted damaged rows since the store was opened.
func (s *Store) IncompleteSnapshots() uint64 { return s.state.incompleteSnapshots() }

func (d *stateDB) incompleteSnapshots() uint64 { return d.incomplete.Load() }

// streamRows passes a shard's rows, as the iterator sees them, to put. The only copy of a shard omits unreadable rows
// of DescendingKind, each of which affects only its owner. Any other damage is an error.
func (d *stateDB) streamRows(it *pebble.Iterator, shard uint32, put func(key, value []byte) error) error {
	first, payloads := stateKey(shard, nil), stateKey(shard, []byte{DescendingKind})
	var last []byte
	putRow := func() error {
		value, err := it.ValueAndErr()
		if err != nil {
			return err
		}
		last = append(last[:0], it.Key()[len(first):]...)
		return put(last, value)
	}
	putRange := func(from, to []byte) error {
		it.SetBounds(from, to)
		for ok := it.First(); ok; ok = it.Next() {
			if err := putRow(); err != nil {
				return err
			}
		}
		return it.Error()
	}
	if err := putRange(first, payloads); err != nil {
		return readError(err)
	}
	if err := putRange(payloads, shardPrefix(shard+1)); !pebble.IsCorruptionError(err) || !d.isOnlyCopy(shard) {
		return readError(err)
	}
	d.incomplete.Add(1)
	keys, _, err := d.readableKeys(d.fs.PathJoin(d.fs.PathDir(d.staging), "state"), shard)
	for _, key := range keys {
		switch {
		case err != nil:
			return err
		case key <= string(last) || key[0] < DescendingKind:
		case it.SeekPrefixGE(stateKey(shard, []byte(key))):
			err = putRow()
		case !pebble.IsCorruptionError(it.Error()):
			err = it.Error()
		}
	}
	return err
}
