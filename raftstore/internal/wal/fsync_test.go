package wal

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// forgetful is a file system in which a failed fsync marks dirty pages clean. The pages remain
// readable but never reach the disk unless they are rewritten.
type forgetful struct {
	vfs.FS            // the page cache, which serves reads
	disk   *vfs.MemFS // the data that survives a power failure
	dirty  map[string][]span
	broken bool // the next fsync of a file fails
}

type span struct{ from, to int64 }

func newForgetful() *forgetful {
	return &forgetful{FS: vfs.NewMem(), disk: vfs.NewMem(), dirty: map[string][]span{}}
}

func (f *forgetful) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	onDisk, err := f.disk.Create(name, c)
	if err != nil {
		return nil, err
	}
	file, err := f.FS.Create(name, c)
	return &forgetfulFile{file, f, name}, errors.Join(err, onDisk.Close())
}

func (f *forgetful) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	file, err := f.FS.OpenReadWrite(name, c, opts...)
	return &forgetfulFile{file, f, name}, err
}

func (f *forgetful) MkdirAll(dir string, perm os.FileMode) error {
	return errors.Join(f.disk.MkdirAll(dir, perm), f.FS.MkdirAll(dir, perm))
}

type forgetfulFile struct {
	vfs.File
	fs   *forgetful
	name string
}

func (f *forgetfulFile) WriteAt(b []byte, at int64) (int, error) {
	f.fs.dirty[f.name] = append(f.fs.dirty[f.name], span{at, at + int64(len(b))})
	return f.File.WriteAt(b, at)
}

var errFsync = errors.New("input/output error")

func (f *forgetfulFile) SyncData() error {
	dirty := f.fs.dirty[f.name]
	delete(f.fs.dirty, f.name)
	if f.fs.broken {
		f.fs.broken = false
		return errFsync
	}
	onDisk, err := f.fs.disk.OpenReadWrite(f.name, vfs.WriteCategoryUnspecified)
	for _, d := range dirty {
		b := make([]byte, d.to-d.from)
		if err == nil {
			_, err = f.ReadAt(b, d.from)
		}
		if err == nil {
			_, err = onDisk.WriteAt(b, d.from)
		}
	}
	return errors.Join(err, onDisk.Close())
}

// TestFailedFsyncThenRestart checks that data from a failed fsync that is still readable after a
// restart also survives a later power failure.
func TestFailedFsyncThenRestart(t *testing.T) {
	fs := newForgetful()
	open := func(from vfs.FS) *Log {
		t.Helper()
		l, err := Open(Config{FS: from, Dir: "log"})
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	put := func(l *Log, from, to uint64) (err error) {
		for i := from; i <= to; i++ {
			var b Batch
			b.Put(1, i, nil, fmt.Append(nil, "entry ", i))
			if _, err := l.Append(&b); err != nil {
				return err
			}
		}
		return l.Wait(l.mu.end)
	}
	l := open(fs)
	if err := put(l, 1, 3); err != nil {
		t.Fatal(err)
	}
	fs.broken = true
	if err := put(l, 4, 6); !errors.Is(err, errFsync) {
		t.Fatalf("Wait returned %v after a failed fsync", err)
	}
	_ = l.Close() // returns the same error

	l = open(fs)
	_, seen := l.Bounds(1)
	if seen != 6 {
		t.Fatalf("entries up to %d are readable, but the test requires all of them", seen)
	}
	if err := l.Wait(l.mu.end); err != nil { // as before an acknowledgement; there is nothing new to write
		t.Fatal(err)
	}
	cut := open(fs.disk)
	if _, last := cut.Bounds(1); last != seen {
		t.Errorf("entries up to %d were reported durable, but only %d survived a power loss", seen, last)
	}
	if err := errors.Join(cut.Close(), put(l, 7, 9), l.Close()); err != nil {
		t.Fatal(err)
	}
	cut = open(fs.disk)
	defer cut.Close()
	if _, last := cut.Bounds(1); last != 9 {
		t.Errorf("entries up to %d after a power loss, want 9", last)
	}
}
