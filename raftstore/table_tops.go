package raftstore

import (
	"bytes"
	"sort"
)

// ownTableBytes is the size at which the rows of one kind (first key byte) get their own tables.
const ownTableBytes = 256 << 10

// lateShare puts the highest eighth of the new rows in a separate table. Late-arriving rows fall
// into that range, and a small table is cheap to compact with them.
const lateShare = 8

// tops holds the greatest key of each shard and kind in its last large checkpoint. It affects only
// table boundaries. Time-prefixed keys increase, so rows above the top overlap no existing data. A
// table with only such rows is ingested into the lowest level and never compacted. Mixing in late
// rows or another kind would force a compaction with all existing rows.
type tops map[topOf][]byte

type topOf struct {
	shard uint32
	kind  byte
}

// starts returns the ascending row indexes at which to start tables, given n sorted rows of one
// kind that total size bytes. It splits at the previous top only if many rows lie above it;
// otherwise the keys are not time-ordered.
func (m tops) starts(id topOf, n, size int, key func(i int) []byte) (at []int) {
	if size < ownTableBytes {
		return nil
	}
	at = append(at, 0)
	if top, known := m[id]; known {
		fresh := sort.Search(n, func(i int) bool { return bytes.Compare(key(i), top) > 0 })
		if fresh < n-n/lateShare {
			at = append(at, fresh, n-(n-fresh)/lateShare)
		}
	}
	m[id] = bytes.Clone(key(n - 1))
	return at
}
