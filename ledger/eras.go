package ledger

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
)

// eraRecordsBits sets the length of an era to 2²¹ audit records. Each idempotency key row is
// prefixed with the era, numbered from 1, in which its task was created. Keys are hashes, so
// without the prefix each checkpoint would touch the whole key range. With it, compaction merges
// new keys with at most a million others. A lookup that passes the Bloom filter tries each era in
// turn.
var eraRecordsBits = 21 // smaller in tests

// rowKeysSize is the size of a task's row keys plus its idempotency key row.
const rowKeysSize = 2*rowKeySize + keyKeySize + len(TaskID{})

// eras counts the key rows in each non-empty era, in ascending order. Era 0 holds legacy rows
// without an era prefix.
type eras []eraRows

type eraRows struct {
	era  uint32
	rows int64
}

func (s *eras) add(era uint32, rows int64) {
	i, ok := slices.BinarySearchFunc(*s, era, func(x eraRows, era uint32) int { return cmp.Compare(x.era, era) })
	if !ok {
		*s = slices.Insert(*s, i, eraRows{era: era})
	}
	if (*s)[i].rows += rows; (*s)[i].rows == 0 {
		*s = slices.Delete(*s, i, i+1)
	}
}

// keepKey indexes the idempotency key of a task that was added to memory.
func (t *Tasks) keepKey(i uint32, e *entry) {
	if e.key == ([16]byte{}) {
		return
	}
	t.byKey.add(i)
	if e.flags&flagKeyRow == 0 {
		t.keys.add(&e.key)
		t.renewal.noteKey(&e.key)
		e.era = 1 + uint32(t.journal.head.Seq>>eraRecordsBits)
	}
}

// freezeGoneKey deletes the key row of an evicted task. If a new task has reused the key in the
// same era, that task's row overwrites the old one instead.
func (t *Tasks) freezeGoneKey(x extra) {
	t.eras.add(x.era, -1)
	if i := t.byKey.find(&x.name); i != 0 && t.slab.at(i).era == x.era {
		return
	}
	t.rows.deletes = append(t.rows.deletes, appendKeyKey(nil, x.era, &x.name))
}

// restoreKeys rebuilds the era counts and the key filter from the checkpoint.
func (t *Tasks) restoreKeys() error {
	var bad error
	scan := func(prefix byte, size int) error {
		from, to := prefixRange(prefix)
		err := t.cold.Scan(from, to, func(key, _ []byte) bool {
			if len(key) != size {
				bad = fmt.Errorf("key of %d bytes: %w", len(key), ErrMalformed)
				return false
			}
			era := uint32(0)
			if prefix == prefixKey {
				era = binary.BigEndian.Uint32(key[1:])
			}
			if prefix != prefixTombstoneKey {
				t.eras.add(era, 1)
			}
			t.keys.add((*[16]byte)(key[size-16:]))
			return true
		})
		return cmp.Or(err, bad)
	}
	return cmp.Or(scan(prefixOldKey, rowKeySize), scan(prefixKey, keyKeySize), scan(prefixTombstoneKey, rowKeySize))
}
