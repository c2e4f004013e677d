package raftstore

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A journal is a sequence of frames: length u32, CRC32C of the record u32, record; little-endian.
// Its valid size is the size in the state checkpoint plus later appends. Bytes beyond that need no
// truncation, because log replay rewrites them identically.
//
// The journal is stored in segment files of about JournalSegmentBytes, each starting at a frame
// boundary. Offsets count from the first byte ever written. The state checkpoint also records the
// first retained offset, called the floor.
const (
	journalFrameBytes  = 8
	maxJournalRecord   = 16 << 20
	journalBufferBytes = 256 << 10 // write buffer size
	journalReadBytes   = 128 << 10
)

// journal implements Journal. Only the shard's goroutine may call Append and reset. Reads are safe
// for concurrent use.
type journal struct {
	fs           vfs.FS
	dir, name    string
	shard        uint32
	segmentBytes int64
	fatal        func(error)
	patched      bool // missing data was zero-filled at open
	mu           struct {
		sync.Mutex
		segs    []*segment // ordered and non-empty; copy-on-write
		size    int64      // including buf
		rollAt  int64      // size at which the next segment begins
		durable int64      // size at the last sync; -1 if there was none since reset
		newFile bool       // the newest file's directory entry may not be durable
		resets  int
		buf     []byte // unwritten tail of the journal
		sum     uint32 // CRC32C of the journal up to buf[summed]; updated in large pieces, which is 3x cheaper
		summed  int
		closed  bool
		err     error // first write error; it leaves a gap, so all later syncs fail

		floor journalFloor // floor for the next state checkpoint
		kept  journalFloor // floor in the last state checkpoint
		pins  int
	}
}

func openJournal(fs vfs.FS, dir string, shard uint32, c checkpoint, segmentBytes int64, fatal func(error)) (*journal, error) {
	j := &journal{fs: fs, dir: dir, name: journalName(shard), shard: shard, segmentBytes: segmentBytes, fatal: fatal}
	err := j.reset(c)
	if errors.Is(err, ErrCorrupt) && len(c.conf.GetVoters())+len(c.conf.GetLearners()) > 1 {
		if err = patchSegments(fs, dir, shard, c.extent()); err == nil {
			j.patched, err = true, j.reset(c)
		}
	}
	return j, err
}

// nextFrame decodes the first record in b. n is 0 if the record is incomplete.
func nextFrame(b []byte) (record []byte, n int, err error) {
	if len(b) < journalFrameBytes {
		return nil, 0, nil
	}
	length, sum := binary.LittleEndian.Uint32(b), binary.LittleEndian.Uint32(b[4:])
	if length == 0 || length > maxJournalRecord {
		return nil, 0, fmt.Errorf("invalid record length %d: %w", length, ErrCorrupt)
	}
	if n = journalFrameBytes + int(length); len(b) < n {
		return nil, 0, nil
	}
	if record = b[journalFrameBytes:n]; crcOf(record) != sum {
		return nil, 0, fmt.Errorf("checksum mismatch: %w", ErrCorrupt)
	}
	return record, n, nil
}

// reset reopens the files with the bounds in a state checkpoint and deletes files outside them.
func (j *journal) reset(c checkpoint) error {
	used, left, err := openSegments(j.fs, j.dir, j.shard, c.extent())
	if err != nil {
		return fmt.Errorf("journal %s: %w", j.name, err)
	}
	if err := errors.Join(removeSegments(j.fs, left), syncDir(j.fs, j.dir)); err != nil {
		return errors.Join(err, closeSegments(used))
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	var errs []error
	for _, s := range j.mu.segs {
		errs = append(errs, j.releaseSegmentLocked(s))
	}
	for _, s := range used[:len(used)-1] {
		s.durable = true // synced before the checkpoint was written
	}
	j.mu.segs, j.mu.size, j.mu.buf, j.mu.durable, j.mu.newFile = used, c.journalBytes, nil, -1, false
	j.mu.floor, j.mu.kept, j.mu.rollAt = c.floor, c.floor, used[len(used)-1].start+j.segmentBytes
	j.mu.resets++
	j.mu.sum, j.mu.summed = c.journalSum, 0
	return errors.Join(errs...)
}

func (j *journal) Append(record []byte) {
	if len(record) == 0 || len(record) > maxJournalRecord {
		panic(fmt.Sprintf("journal record of %d bytes", len(record)))
	}
	var head [journalFrameBytes]byte
	binary.LittleEndian.PutUint32(head[:], uint32(len(record)))
	binary.LittleEndian.PutUint32(head[4:], crcOf(record))
	j.mu.Lock()
	defer j.mu.Unlock()
	j.mu.buf = append(append(j.mu.buf, head[:]...), record...)
	j.mu.size += int64(journalFrameBytes + len(record))
	if full := j.mu.size >= j.mu.rollAt; full || len(j.mu.buf) >= journalBufferBytes {
		if err := j.flushLocked(); err != nil {
			j.fatal(fmt.Errorf("journal %s: %w", j.name, err))
		} else if full {
			_ = j.rollLocked() // retried later
		}
	}
}

func (j *journal) flushLocked() error {
	if len(j.mu.buf) == 0 {
		return nil
	}
	if j.mu.closed {
		return ErrStopped
	}
	if j.mu.err == nil {
		last := j.mu.segs[len(j.mu.segs)-1]
		_, j.mu.err = last.file.WriteAt(j.mu.buf, j.mu.size-int64(len(j.mu.buf))-last.start)
	}
	j.sumLocked()
	j.mu.buf, j.mu.summed = j.mu.buf[:0], 0
	return j.mu.err
}

func (j *journal) Size() int64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.mu.size
}

// end returns the journal's size and CRC32C.
func (j *journal) end() (size int64, sum uint32) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.mu.size, j.sumLocked()
}

func (j *journal) sumLocked() uint32 {
	j.mu.sum = crc32.Update(j.mu.sum, castagnoli, j.mu.buf[j.mu.summed:])
	j.mu.summed = len(j.mu.buf)
	return j.mu.sum
}

// sync makes all appended records durable. It is safe for concurrent use.
func (j *journal) sync() error {
	segs, size, err := j.acquire()
	if err != nil {
		return err
	}
	j.mu.Lock()
	known, resets, newFile := j.mu.durable == size, j.mu.resets, j.mu.newFile
	todo := make([]*segment, 0, 2)
	for _, s := range segs {
		if !s.durable {
			todo = append(todo, s)
		}
	}
	j.mu.Unlock()
	if known {
		return j.release(segs)
	}
	for _, s := range todo {
		err = errors.Join(err, s.file.SyncData())
	}
	if newFile {
		err = errors.Join(err, syncDir(j.fs, j.dir))
	}
	if err == nil {
		j.mu.Lock()
		if j.mu.resets == resets {
			j.mu.durable = size
			for _, s := range todo {
				s.durable = s != segs[len(segs)-1]
			}
			j.mu.newFile = j.mu.newFile && j.mu.segs[len(j.mu.segs)-1] != segs[len(segs)-1]
		}
		j.mu.Unlock()
	}
	return errors.Join(err, j.release(segs))
}

// acquire flushes the buffer and returns the files, kept open until release, and the size.
func (j *journal) acquire() ([]*segment, int64, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.readableLocked(); err != nil {
		return nil, 0, err
	}
	for _, s := range j.mu.segs {
		s.refs++
	}
	return j.mu.segs, j.mu.size, nil
}

func (j *journal) readableLocked() error {
	if j.mu.closed {
		return ErrStopped
	}
	return errors.Join(j.mu.err, j.flushLocked())
}

// acquireAt is like acquire, but returns only the file that contains offset, and its end offset.
func (j *journal) acquireAt(offset int64) (s *segment, end int64, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.readableLocked(); err != nil {
		return nil, 0, err
	}
	segs := j.mu.segs
	switch {
	case offset < 0 || offset > j.mu.size:
		return nil, 0, fmt.Errorf("offset %d is outside the journal of %d bytes", offset, j.mu.size)
	case offset < segs[0].start:
		return nil, 0, fmt.Errorf("offset %d is before the first retained offset %d: %w", offset, segs[0].start, ErrTrimmed)
	}
	i, found := slices.BinarySearchFunc(segs, offset, func(s *segment, at int64) int { return cmp.Compare(s.start, at) })
	if !found {
		i--
	}
	end = j.mu.size
	if i+1 < len(segs) {
		end = segs[i+1].start
	}
	segs[i].refs++
	return segs[i], end, nil
}

func (j *journal) release(segs []*segment) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	var errs []error
	for _, s := range segs {
		if s.refs--; s.refs == 0 && (s.gone || j.mu.closed) {
			errs = append(errs, s.file.Close())
		}
	}
	return errors.Join(errs...)
}

func (j *journal) close() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.mu.closed {
		return nil
	}
	j.mu.closed = true
	var errs []error
	for _, s := range j.mu.segs {
		if s.refs == 0 {
			errs = append(errs, s.file.Close())
		}
	}
	return errors.Join(errs...)
}

func (j *journal) Read(offset int64, fn func(offset, next int64, record []byte) bool) error {
	limit := j.Size()
	for more := true; more; {
		s, end, err := j.acquireAt(offset)
		if err != nil {
			return fmt.Errorf("raftstore: journal %s: %w", j.name, err)
		}
		end = min(end, max(limit, offset)) // ignore records appended during this call
		if offset == end {
			return j.release([]*segment{s})
		}
		offset, more, err = j.readSegment(s, offset, end, fn)
		if err = errors.Join(err, j.release([]*segment{s})); err != nil {
			return err
		}
	}
	return nil
}

// readSegment reads one file's records up to end. It returns the next offset and whether to
// continue.
func (j *journal) readSegment(s *segment, offset, end int64, fn func(offset, next int64, record []byte) bool) (int64, bool, error) {
	corrupt := func(what string) (int64, bool, error) {
		return offset, false, fmt.Errorf("raftstore: journal %s: offset %d: %s: %w", j.name, offset, what, ErrCorrupt)
	}
	pooled := journalBuffers.Get().(*[]byte)
	defer journalBuffers.Put(pooled)
	r := journalReader{f: s.file, at: offset - s.start, end: end - s.start, buf: (*pooled)[:0]}
	for offset < end {
		head, err := r.next(journalFrameBytes)
		if err != nil {
			return corrupt(err.Error())
		}
		length, sum := int64(binary.LittleEndian.Uint32(head)), binary.LittleEndian.Uint32(head[4:])
		if length == 0 || length > maxJournalRecord || offset+journalFrameBytes+length > end {
			return corrupt(fmt.Sprintf("invalid record length %d", length))
		}
		record, err := r.next(int(length))
		if err != nil {
			return corrupt(err.Error())
		}
		if crcOf(record) != sum {
			return corrupt("checksum mismatch")
		}
		next := offset + journalFrameBytes + length
		if !fn(offset, next, record) {
			return next, false, nil
		}
		offset = next
	}
	return offset, true, nil
}

// journalReader reads with growing read-ahead. A single-record lookup reads only 4 KiB.
type journalReader struct {
	f       vfs.File
	at, end int64 // file range not yet read into buf
	buf     []byte
	start   int
	ahead   int
}

// journalBuffers is a pool of *[]byte read buffers of at least journalReadBytes.
var journalBuffers = sync.Pool{New: func() any {
	b := make([]byte, 0, journalReadBytes)
	return &b
}}

// next returns the next n bytes, valid until the next call.
func (r *journalReader) next(n int) ([]byte, error) {
	if len(r.buf)-r.start < n {
		rest := copy(r.buf, r.buf[r.start:])
		r.ahead = min(max(4*r.ahead, 4<<10), journalReadBytes)
		want := int(min(int64(max(n, r.ahead)-rest), r.end-r.at))
		if rest+want < n {
			return nil, io.ErrUnexpectedEOF
		}
		if cap(r.buf) < rest+want {
			r.buf = append(make([]byte, 0, rest+want), r.buf[:rest]...)
		}
		r.buf, r.start = r.buf[:rest+want], 0
		if _, err := r.f.ReadAt(r.buf[rest:], r.at); err != nil {
			return nil, err
		}
		r.at += int64(want)
	}
	b := r.buf[r.start : r.start+n]
	r.start += n
	return b, nil
}
