package raftstore

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// tableBufferBytes is the write buffer size for tables. Pebble writes 4 KiB per system call, which costs
// a tenth of a saturated node's CPU. Buffering is safe because a table is not used until it is
// fully synced.
const tableBufferBytes = 128 << 10

const walCategory = "pebble-wal" // Pebble's write category for its own WAL

var gatherBuffers = sync.Pool{New: func() any { return new([tableBufferBytes]byte) }}

// bufferedFS buffers table writes and reports failed fsyncs to unsynced, which stops the store.
// Pebble would just rewrite the table, but a disk that lost one write may have lost others.
type bufferedFS struct {
	vfs.FS
	unsynced func(error)

	// While opening is set, only one goroutine uses the file system. newLog means that it just
	// created a WAL file and will sync the WAL directory next.
	opening, newLog atomic.Bool
}

// Create implements vfs.FS.
func (fs *bufferedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if fs.opening.Load() {
		fs.newLog.Store(category == walCategory)
	}
	f, err := fs.FS.Create(name, category)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	g := newBufferedFile(f)
	g.unsynced = func(err error) { fs.unsynced(fmt.Errorf("fsync of %s: %w", name, err)) }
	return g, nil
}

// OpenDir implements vfs.FS.
func (fs *bufferedFS) OpenDir(name string) (vfs.File, error) {
	f, err := fs.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return &reportingDir{File: f, fs: fs, name: name}, nil
}

// reportingDir is a directory that reports a failed fsync to bufferedFS.unsynced. Once the store is open,
// the failure is hidden from Pebble for its WAL directory. Pebble would otherwise panic during WAL
// rotation and unlock an unlocked mutex, which kills the process. The store has already stopped by
// then, so no write to that WAL is acknowledged.
type reportingDir struct {
	vfs.File
	fs   *bufferedFS
	name string
	logs atomic.Bool
}

// Sync implements vfs.File.
func (d *reportingDir) Sync() error {
	if d.fs.opening.Load() && d.fs.newLog.Swap(false) {
		d.logs.Store(true)
	}
	err := d.File.Sync()
	if err == nil {
		return nil
	}
	d.fs.unsynced(fmt.Errorf("fsync of %s: %w", d.name, err))
	if d.logs.Load() && !d.fs.opening.Load() {
		return nil
	}
	return err
}

// Unwrap implements vfs.FS.
func (fs *bufferedFS) Unwrap() vfs.FS { return fs.FS }

// newBufferedFile wraps a new file in a write buffer.
func newBufferedFile(f vfs.File) *bufferedFile {
	return &bufferedFile{File: f, buf: gatherBuffers.Get().(*[tableBufferBytes]byte)}
}

// bufferedFile is a buffered file that one goroutine writes sequentially, syncs and closes.
type bufferedFile struct {
	vfs.File
	buf     *[tableBufferBytes]byte // nil once closed
	n       int                     // unwritten bytes in buf
	written int64
	err     error // first write error; it leaves a gap, so later syncs fail too

	unsynced func(error) // nil if the creator checks sync errors itself
}

// Write implements vfs.File. It may return the error of an earlier write.
func (f *bufferedFile) Write(p []byte) (int, error) {
	for done := 0; done < len(p); {
		if f.n == tableBufferBytes {
			if err := f.flush(); err != nil {
				return done, err
			}
		}
		n := copy(f.buf[f.n:], p[done:])
		f.n += n
		done += n
	}
	return len(p), f.err
}

func (f *bufferedFile) flush() error {
	if f.err != nil || f.n == 0 {
		return f.err
	}
	var n int
	n, f.err = f.File.Write(f.buf[:f.n])
	f.written += int64(n)
	f.n = 0
	return f.err
}

// Sync implements vfs.File.
func (f *bufferedFile) Sync() error {
	if err := f.flush(); err != nil {
		return err
	}
	return f.reportSyncError(f.File.Sync())
}

// reportSyncError reports a sync error to unsynced and returns it.
func (f *bufferedFile) reportSyncError(err error) error {
	if err != nil && f.unsynced != nil {
		f.unsynced(err)
	}
	return err
}

// SyncData implements vfs.File.
func (f *bufferedFile) SyncData() error {
	if err := f.flush(); err != nil {
		return err
	}
	return f.reportSyncError(f.File.SyncData())
}

// SyncTo implements vfs.File. It guarantees no durability, so it does not flush the buffer.
func (f *bufferedFile) SyncTo(length int64) (bool, error) {
	if f.err != nil || f.written == 0 {
		return false, f.err
	}
	full, err := f.File.SyncTo(min(length, f.written))
	return full && f.n == 0, f.reportSyncError(err)
}

// Stat implements vfs.File.
func (f *bufferedFile) Stat() (vfs.FileInfo, error) {
	if err := f.flush(); err != nil {
		return nil, err
	}
	return f.File.Stat()
}

// Close implements vfs.File.
func (f *bufferedFile) Close() error {
	if f.buf == nil {
		return f.File.Close()
	}
	err := f.flush()
	gatherBuffers.Put(f.buf)
	f.buf = nil
	if cerr := f.File.Close(); err == nil {
		err = cerr
	}
	return err
}
