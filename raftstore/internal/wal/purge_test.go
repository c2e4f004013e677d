package wal

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
)

// TestPurge drops entries, some of which survive in recycled files, while another shard keeps writing.
func TestPurge(t *testing.T) {
	l, err := Open(Config{Dir: filepath.Join(t.TempDir(), "log"), SegmentBytes: 16 << 10})
	if err != nil {
		t.Fatal(err)
	}
	put := func(shard uint32, index uint64, text string, trim uint64) {
		var b Batch
		b.Put(shard, index, nil, fmt.Appendf(nil, "%s %d %0900d", text, index, 0))
		b.Trim(shard, trim)
		if err := l.Apply(&b); err != nil {
			t.Error(err)
		}
	}
	for i := uint64(1); i <= 150; i++ {
		put(1, i, "dropped", i-1)
		if i%10 == 0 {
			put(2, i/10, "kept", 0)
		}
	}
	put(1, 151, "kept", 150)
	var writer sync.WaitGroup
	writer.Go(func() {
		for i := uint64(1); i <= 60; i++ {
			put(3, i, "later", i-1)
		}
	})
	if err := l.Purge(); err != nil {
		t.Fatal(err)
	}
	writer.Wait()
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	names, _ := filepath.Glob(filepath.Join(l.cfg.Dir, "*"))
	for _, name := range names {
		if b, err := os.ReadFile(name); err != nil || bytes.Contains(b, []byte("dropped")) {
			t.Errorf("%s has a dropped entry: %v", name, err)
		}
	}
	if l, err = Open(l.cfg); err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	kept := 0
	for _, shard := range []uint32{1, 2} {
		first, last := l.Bounds(shard)
		err := l.Scan(shard, first, last+1, func(i uint64, entry []byte) bool {
			if bytes.HasPrefix(entry, fmt.Appendf(nil, "kept %d ", i)) {
				kept++
			}
			return true
		})
		if err != nil {
			t.Error(err)
		}
	}
	if kept != 16 {
		t.Errorf("%d of 16 live entries are left", kept)
	}
}
