package raftstore

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestLongScanReturnsEachRowOnceAndStops(t *testing.T) {
	const rows = 2 * scanAheadAfter
	db, err := pebble.Open("", &pebble.Options{FS: vfs.NewMem()})
	if err != nil {
		t.Fatal(err)
	}
	keyOf := func(i int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(i)) }
	valueOf := func(i int) []byte { return bytes.Repeat(keyOf(i), i%20) }
	for i := range rows {
		if err := db.Set(stateKey(1, keyOf(i)), valueOf(i), pebble.NoSync); err != nil {
			t.Fatal(err)
		}
	}
	reader := stateReader{d: &stateDB{db: db}, shard: 1}
	for _, limit := range []int{scanAheadAfter, scanAheadAfter + 1, rows, rows + 1} {
		seen := 0
		err := reader.Scan(nil, nil, func(key, value []byte) bool {
			if !bytes.Equal(key, keyOf(seen)) || !bytes.Equal(value, valueOf(seen)) {
				t.Fatalf("row %d has the key %x and the value %x", seen, key, value)
			}
			seen++
			return seen < limit
		})
		if err != nil || seen != min(limit, rows) {
			t.Errorf("limit %d: got %d rows, error %v", limit, seen, err)
		}
	}
	if err := db.Close(); err != nil { // it reports a leaked iterator
		t.Error(err)
	}
}
