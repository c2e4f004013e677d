package raftstore

import (
	"encoding/binary"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate/quorate/raftstore/internal/wal"
)

// A log that lost its tail may expose an entry that had been overwritten. That entry must not be
// treated as part of the state checkpoint.
func TestReplacedEntryIsNoticed(t *testing.T) {
	log, err := wal.Open(wal.Config{FS: vfs.NewMem(), Dir: "/log"})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	var b wal.Batch
	for index := uint64(5); index <= 7; index++ {
		b.Put(1, index, binary.AppendUvarint([]byte{0}, 3), nil) // a normal entry of term 3
	}
	if err := log.Apply(&b); err != nil {
		t.Fatal(err)
	}
	d, h := &disk{logDB: log}, &logHead{first: 5, last: 7}
	for _, c := range []struct {
		index, term uint64
		parted      bool
	}{{6, 3, false}, {6, 4, true}, {4, 2, false}, {9, 4, false}} {
		if got := d.conflictsWithCheckpoint(1, h, &checkpoint{index: c.index, term: c.term}); got != c.parted {
			t.Errorf("checkpoint at index %d, term %d: conflict is %v", c.index, c.term, got)
		}
	}
}
