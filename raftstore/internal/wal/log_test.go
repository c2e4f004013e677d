package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// TestConcurrentShards appends, waits, reads and trims on several shards concurrently. Each shard must read
// its own writes while segments are created and removed.
func TestConcurrentShards(t *testing.T) {
	l, err := Open(Config{Dir: filepath.Join(t.TempDir(), "log"), SegmentBytes: 32 << 10})
	if err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	for shard := range uint32(4) {
		all.Go(func() {
			value := func(i uint64) string { return fmt.Sprintf("%d of %d %0*d", i, shard, int(i%900), 0) }
			for i := uint64(1); i <= 400; i++ {
				var b Batch
				b.Put(shard, i, nil, []byte(value(i)))
				if i > 20 && shard > 0 { // shard 0 is never trimmed
					b.Trim(shard, i-20)
				}
				upTo, err := l.Append(&b)
				if err == nil && i%3 == 0 {
					err = l.Wait(upTo)
				}
				first, last := l.Bounds(shard)
				if err != nil || last != i {
					t.Errorf("shard %d: %d to %d, want up to %d: %v", shard, first, last, i, err)
					return
				}
				at := first + i%(last-first+1)
				if err := l.Scan(shard, at, at+1, func(k uint64, entry []byte) bool {
					if string(entry) != value(k) {
						t.Errorf("entry %d of shard %d is %.20q", k, shard, entry)
					}
					return true
				}); err != nil {
					t.Errorf("entry %d of shard %d: %v", at, shard, err)
				}
			}
		})
	}
	all.Wait()
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if l, err = Open(l.cfg); err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for shard, want := range []uint64{1, 381, 381, 381} {
		if first, last := l.Bounds(uint32(shard)); first != want || last != 400 {
			t.Errorf("shard %d has %d to %d, want %d to 400", shard, first, last, want)
		}
	}
}

// TestPreallocation checks that zeros are preallocated ahead of small writes and never overwrite
// data.
func TestPreallocation(t *testing.T) {
	dir := t.TempDir()
	l, err := Open(Config{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	size := func() int64 {
		info, err := os.Stat(l.path(0))
		if err != nil {
			t.Fatal(err)
		}
		return info.Size()
	}
	put := func(index uint64, n int) {
		var b Batch
		b.Put(1, index, nil, make([]byte, n))
		if err := l.Apply(&b); err != nil {
			t.Fatal(err)
		}
	}
	put(1, aheadWrite+1)
	if got := size(); got > aheadWrite+100 {
		t.Errorf("after a large write the file has %d bytes", got)
	}
	put(2, 100)
	if got := size(); got < aheadBytes {
		t.Errorf("after a small write the file has %d bytes", got)
	}
	before := size()
	for i := uint64(3); i < 1000; i++ {
		put(i, 100)
	}
	if got := size(); got != before {
		t.Errorf("the file grew from %d to %d bytes although the write fits its preallocation", before, got)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if l, err = Open(Config{Dir: dir}); err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if first, last := l.Bounds(1); first != 1 || last != 999 {
		t.Errorf("entries %d to %d after preallocation", first, last)
	}
}

// TestUnevenEnd checks that a file may end with a record whose length is not a multiple of 8.
func TestUnevenEnd(t *testing.T) {
	dir := t.TempDir()
	for n := range 9 {
		cfg := Config{Dir: filepath.Join(dir, fmt.Sprint(n))}
		l, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		var b Batch
		b.Put(1, 1, nil, make([]byte, aheadWrite+n))
		size := len(b.buf)
		if err := errors.Join(l.Apply(&b), l.Close(), os.Truncate(l.path(0), int64(size))); err != nil {
			t.Fatal(err)
		}
		if l, err = Open(cfg); err != nil {
			t.Fatalf("a record of %d bytes: %v", size, err)
		}
		if _, last := l.Bounds(1); last != 1 {
			t.Errorf("a record of %d bytes was lost", size)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestFailedWrite checks that after a failed write or fsync nothing becomes durable and all callers
// get the error.
func TestFailedWrite(t *testing.T) {
	for _, kind := range []errorfs.OpKind{errorfs.OpFileWriteAt, errorfs.OpFileSyncData} {
		broken := false
		l, err := Open(Config{Dir: "log", FS: errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if broken && op.Kind == kind {
				return errorfs.ErrInjected
			}
			return nil
		}))})
		if err != nil {
			t.Fatal(err)
		}
		var b Batch
		b.Set([]byte("k"), []byte("v"))
		if err := l.Apply(&b); err != nil {
			t.Fatal(err)
		}
		broken = true
		b.Set([]byte("k"), []byte("w"))
		if err := l.Apply(&b); !errors.Is(err, errorfs.ErrInjected) {
			t.Errorf("kind %d: %v", kind, err)
		}
		broken = false
		b.Set([]byte("k"), []byte("x"))
		if err := l.Apply(&b); !errors.Is(err, errorfs.ErrInjected) {
			t.Errorf("kind %d, after the disk recovered: %v", kind, err)
		}
		if err := l.Close(); !errors.Is(err, errorfs.ErrInjected) {
			t.Errorf("kind %d: closed with %v", kind, err)
		}
	}
}

// FuzzChanges checks that malformed change lists are rejected and valid ones round-trip.
func FuzzChanges(f *testing.F) {
	var b Batch
	b.Set([]byte("key"), []byte("value"))
	b.Put(1, 2, []byte("he"), []byte("ad"))
	b.Cut(1, 2)
	b.Delete([]byte("key"))
	b.Trim(3, 4)
	f.Add(b.buf[headBytes:])
	f.Add([]byte{opPut, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, body []byte) {
		var again Batch
		err := eachChange(body, func(c *change) error {
			switch c.op {
			case opSet:
				again.Set(c.key, c.value)
			case opDelete:
				again.Delete(c.key)
			case opPut, opMove:
				again.entry(c.op, c.shard, c.index, nil, c.value)
			default:
				again.bound(c.op, c.shard, c.index)
			}
			return nil
		})
		if err == nil && len(body) > 0 && string(again.buf[headBytes:]) != string(body) {
			t.Errorf("%x round-trips to %x", body, again.buf[headBytes:])
		}
	})
}

// FuzzRecord checks that invalid bytes never parse as a record at any offset.
func FuzzRecord(f *testing.F) {
	f.Add([]byte{}, int64(0))
	f.Add(binary.LittleEndian.AppendUint32(make([]byte, 12), 1<<31), int64(8))
	f.Fuzz(func(t *testing.T, b []byte, at int64) {
		if _, _, ok := recordAt(b, max(0, min(at, int64(len(b)))), 0); ok {
			t.Errorf("a record in %x", b)
		}
	})
}

// countingFS counts file creations.
type countingFS struct {
	vfs.FS
	made int
}

func (fs *countingFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	fs.made++
	return fs.FS.Create(name, c)
}

// TestSegmentRecycling checks segment recycling. A rarely written shard pins many files and then frees
// them at once. They are reused, and deleted when the log needs fewer.
func TestSegmentRecycling(t *testing.T) {
	fs := &countingFS{FS: vfs.NewMem()}
	l, err := Open(Config{FS: fs, Dir: "log", SegmentBytes: 64 << 10})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	next, entry := uint64(1), make([]byte, 20<<10)
	write := func(files, keep uint64) {
		for end := next + 3*files; next < end; next++ {
			var b Batch
			if next%60 == 1 && keep > 0 {
				b.Put(0, next/60+1, nil, []byte("seldom"))
			}
			b.Put(1, next, nil, entry)
			if next > keep {
				b.Trim(1, next-keep)
			}
			if err := l.Apply(&b); err != nil {
				t.Fatal(err)
			}
		}
	}
	write(60, 6)
	warm := fs.made
	write(300, 6)
	if more := fs.made - warm; more > 10 {
		t.Errorf("%d of 300 files were created instead of recycled, after %d initial ones", more, warm)
	}
	var b Batch
	b.Trim(0, next)
	if err := l.Apply(&b); err != nil {
		t.Fatal(err)
	}
	write(maxSpares+10, 0)
	if files, err := fs.List("log"); err != nil || len(files) > minSpares+3 {
		t.Errorf("%d files remain, but the log needs only one or two: %v", len(files), err)
	}
}
