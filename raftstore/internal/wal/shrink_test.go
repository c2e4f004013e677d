package wal

import (
	"bytes"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestShrink checks that Shrink frees trimmed files without a further write, even behind a live entry in the oldest file.
func TestShrink(t *testing.T) {
	fs := vfs.NewCrashableMem()
	cfg := Config{FS: fs, Dir: "/log", SegmentBytes: 64 << 10}
	l, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	entry := bytes.Repeat([]byte{7}, 20<<10)
	var b Batch
	b.Put(0, 1, nil, []byte("rare"))
	for i := uint64(1); i <= 60; i++ {
		if b.Put(1, i, nil, entry); l.Apply(&b) != nil {
			t.Fatal("cannot append")
		}
	}
	b.Trim(1, 59)
	if _, err := l.Append(&b); err != nil {
		t.Fatal(err)
	}
	if err := l.Shrink(); err != nil {
		t.Fatal(err)
	}
	if names, err := fs.List(cfg.Dir); err != nil || len(names) > 2 {
		t.Errorf("files after Shrink: %v, %v", names, err)
	}
	cfg.FS = fs.CrashClone(vfs.CrashCloneCfg{})
	again, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer again.Close()
	for shard, want := range [][]byte{[]byte("rare"), entry} {
		first, last := again.Bounds(uint32(shard))
		found := false
		err := again.Scan(uint32(shard), first, last+1, func(_ uint64, got []byte) bool { found = bytes.Equal(got, want); return true })
		if err != nil || first != last || !found {
			t.Errorf("shard %d has entries %d to %d, found %v: %v", shard, first, last, found, err)
		}
	}
}
