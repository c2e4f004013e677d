package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A write that extends a file makes fsync persist the new size and extents too, which takes two
// disk writes instead of one. New files are therefore zero-filled ahead of the write position;
// recycled files need no filling. Recovery treats zeros as the end of the log. On ext4 this roughly
// halves the latency of a synced 4 KiB append.
const (
	aheadBytes = 256 << 10 // zero-fill step; about 1 ms at 256 MiB/s, paid by one fsync in a few hundred
	// aheadWrite is the largest write that triggers zero-filling. Larger writes are limited by
	// bandwidth, which zero-filling would halve.
	aheadWrite = 16 << 10
	minSpares  = 2 // spare files that are kept even if unused
	maxSpares  = 16

	// A busy log appends dozens of records of up to 1 MiB during one fsync. Buffers of at least
	// largeRecord bytes are reused, up to freeBytes in total. Smaller records are copied so that
	// they do not hold large buffers.
	freeBytes   = 4 << 20
	largeRecord = 16 << 10
)

var zeros [aheadBytes]byte

// Wait blocks until the log is durable up to a position returned by Append. The first waiter writes
// and syncs for all others (group commit). Errors are permanent.
func (l *Log) Wait(upTo int64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.mu.durable < upTo {
		if l.mu.err != nil {
			return l.mu.err
		}
		if l.mu.writing {
			l.mu.turn.Wait()
			continue
		}
		l.writeLocked(spareSegments)
	}
	return nil
}

// writeLocked writes and syncs all queued records. It releases the lock during I/O. For spare, see
// oversizedLocked.
func (l *Log) writeLocked(spare int64) {
	queue, end := l.mu.queue, l.mu.end
	l.mu.queue, l.mu.writing = nil, true
	dead := l.deadLocked()
	l.mu.Unlock()
	err := l.write(queue)
	l.mu.Lock()
	if err != nil {
		l.mu.err = fmt.Errorf("wal: %w", err)
	} else {
		l.mu.durable = end
	}
	for _, r := range queue {
		if n := cap(r.buf); n >= largeRecord && l.mu.freeBytes+n <= freeBytes {
			l.mu.free = append(l.mu.free, r.buf[:0])
			l.mu.freeBytes += n
		}
	}
	l.mu.turn.Broadcast()
	if err == nil && len(dead)+len(l.surplus) > 0 {
		l.mu.Unlock() // let waiters proceed
		err = errors.Join(l.recycle(dead), l.deleteSurplus())
		l.mu.Lock()
		if err != nil && l.mu.err == nil {
			l.mu.err = fmt.Errorf("wal: %w", err)
		}
	}
	l.rewriteLocked(spare)
	l.mu.writing = false
	l.mu.turn.Broadcast()
}

func (l *Log) write(queue []*record) error {
	size := 0
	for _, r := range queue {
		size += len(r.buf)
	}
	for i, r := range queue {
		l.last = r.finishHeader(l.last, queue[0].pos)
		if i == len(queue)-1 {
			r.buf = l.appendEnd(r.buf, r.pos)
		}
		if r.seg != l.file {
			if err := l.sync(); err != nil {
				return err
			}
			if err := l.create(r.seg); err != nil {
				return err
			}
		}
		if err := r.seg.write(r.buf, r.pos-r.seg.start, size <= aheadWrite); err != nil {
			return err
		}
	}
	return l.sync()
}

// finishHeader fills in the previous record's checksum and the durable position, and returns this
// record's header checksum.
func (r *record) finishHeader(last uint32, durable int64) uint32 {
	h := r.buf[:headBytes]
	binary.LittleEndian.PutUint32(h[4:], last)
	binary.LittleEndian.PutUint64(h[24:], uint64(durable))
	sum := crc32.Checksum(h[4:], castagnoli)
	binary.LittleEndian.PutUint32(h, sum)
	return sum
}

// write writes a record. If ahead is set and the write would extend the file, it zero-fills first.
func (s *segment) write(b []byte, at int64, ahead bool) error {
	end := at + int64(len(b))
	if ahead && end > s.filled {
		n, err := s.file.WriteAt(zeros[:], s.filled)
		s.filled += int64(n)
		if err != nil && s.filled < end {
			s.filled = end // zero-filling failed; the write below reports any real error
		}
	}
	_, err := s.file.WriteAt(b, at)
	s.filled = max(s.filled, end)
	return err
}

func (l *Log) sync() error {
	if l.file == nil {
		return nil
	}
	l.syncs.Add(1)
	if err := l.file.file.SyncData(); err != nil {
		return fmt.Errorf("fsync of %s: %w", l.path(l.file.start), err)
	}
	return nil
}

// Syncs returns how often the log has fsynced its records since it was opened.
func (l *Log) Syncs() uint64 { return l.syncs.Load() }

func (l *Log) path(start int64) string {
	return l.cfg.FS.PathJoin(l.cfg.Dir, fmt.Sprintf("%016x.wal", start))
}

// create opens the file for a new segment, recycling a spare if possible.
func (l *Log) create(s *segment) (err error) {
	name := l.path(s.start)
	if n := len(l.spares); n > 0 {
		old := l.spares[n-1]
		l.spares = l.spares[:n-1]
		if err := l.cfg.FS.Rename(old, name); err != nil {
			return err
		}
		s.file, err = l.cfg.FS.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
	} else {
		s.file, err = l.createNew(name)
	}
	if err != nil {
		return err
	}
	info, err := s.file.Stat()
	if err != nil {
		return err
	}
	s.filled, l.file = info.Size(), s
	return l.syncDir(l.cfg.Dir)
}

// createNew creates a file and opens it for reading and writing.
func (l *Log) createNew(name string) (vfs.File, error) {
	f, err := l.cfg.FS.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, err
	}
	if err := f.Close(); err != nil {
		return nil, err
	}
	return l.cfg.FS.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
}

func (l *Log) syncDir(dir string) error {
	d, err := l.cfg.FS.OpenDir(dir)
	if err != nil {
		return err
	}
	if err := errors.Join(d.Sync(), d.Close()); err != nil {
		return fmt.Errorf("fsync of %s: %w", dir, err)
	}
	return nil
}

// Close writes pending records and closes the files.
func (l *Log) Close() error {
	l.mu.Lock()
	l.awaitTurnLocked()
	if errors.Is(l.mu.err, ErrClosed) {
		l.mu.Unlock()
		return nil
	}
	if len(l.mu.queue) > 0 && l.mu.err == nil {
		l.writeLocked(spareSegments)
	}
	err := l.mu.err
	l.mu.err = ErrClosed
	segments := slices.Clone(l.mu.segments)
	l.mu.Unlock()
	l.files.Lock()
	defer l.files.Unlock()
	for _, s := range segments {
		if s.file != nil {
			err = errors.Join(err, s.file.Close())
		}
	}
	return err
}
