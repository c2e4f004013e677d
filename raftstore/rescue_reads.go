package raftstore

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A rescue discards the data that it cannot read, so it must not take a passing error for damage. It repeats a read
// that the device fails, as during a reset. Any other error, such as a lack of file descriptors, ends the rescue.
const (
	rereadPause     = time.Second
	maxRereadPauses = 10 // in a whole rescue; later reads are repeated without a pause
)

// rescueReads is the file system through which a rescue reads the damaged store.
type rescueReads struct {
	vfs.FS
	ctx context.Context

	mu      sync.Mutex // guards the fields below
	pauses  int
	failure error // the first error that does not indicate damage
}

func (r *rescueReads) retry(read func() error) error {
	for {
		err := reread(read)
		if !r.mayPause(err) || pause(r.ctx, rereadPause) != nil {
			return err
		}
	}
}

// mayPause records the result of a read, and reports whether to try again after a pause.
func (r *rescueReads) mayPause(err error) bool {
	if err == nil || errors.Is(err, io.EOF) {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if IsMediaError(err) {
		r.pauses++
		return r.pauses <= maxRereadPauses
	}
	if r.failure == nil && !errors.Is(asDamage(err), ErrCorrupt) {
		r.failure = err
	}
	return false
}

// err returns an error if a failed read may have missed intact data.
func (r *rescueReads) err() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return errors.Join(r.failure, r.ctx.Err())
}

// Open implements vfs.FS.
func (r *rescueReads) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	return r.open(func() (vfs.File, error) { return r.FS.Open(name, opts...) })
}

// OpenReadWrite implements vfs.FS.
func (r *rescueReads) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return r.open(func() (vfs.File, error) { return r.FS.OpenReadWrite(name, category, opts...) })
}

func (r *rescueReads) open(open func() (vfs.File, error)) (vfs.File, error) {
	f := &rescueFile{reads: r}
	err := r.retry(func() (err error) {
		f.File, err = open()
		return err
	})
	if err != nil {
		return nil, err
	}
	return f, nil
}

// List implements vfs.FS.
func (r *rescueReads) List(dir string) (names []string, err error) {
	err = r.retry(func() (err error) {
		names, err = r.FS.List(dir)
		return err
	})
	return names, err
}

// Unwrap implements vfs.FS.
func (r *rescueReads) Unwrap() vfs.FS { return r.FS }

type rescueFile struct {
	vfs.File
	reads  *rescueReads
	offset int64 // of the next Read
}

func (f *rescueFile) ReadAt(b []byte, offset int64) (n int, err error) {
	err = f.reads.retry(func() (err error) {
		n, err = f.File.ReadAt(b, offset)
		return err
	})
	return n, err
}

func (f *rescueFile) Read(b []byte) (int, error) {
	n, err := f.ReadAt(b, f.offset)
	f.offset += int64(n)
	return n, err
}
