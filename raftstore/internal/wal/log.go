package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	headBytes = 32
	alignment = 8 // record alignment
	// MaxRecordBytes is the maximum size of a batch.
	MaxRecordBytes = 1 << 30
)

var (
	// ErrCorrupt means that durable data cannot be read.
	ErrCorrupt error = corruptError{}
	// ErrClosed is returned after Close.
	ErrClosed  = errors.New("the log is closed")
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// corruptError is the type of ErrCorrupt. Its StoreCorrupt method lets a package recognize the error
// without importing raftstore.
type corruptError struct{}

func (corruptError) Error() string { return "corrupt" }
func (corruptError) StoreCorrupt() {}

// Config configures a Log. Dir is required.
type Config struct {
	FS           vfs.FS // nil selects the OS file system
	Dir          string // created if missing
	SegmentBytes int64  // maximum file size; default 16 MiB
	ReadOnly     bool   // disallows all writes
	Salvage      bool   // truncate a corrupt tail instead of failing; see Lost
	SkipGaps     bool   // continue after unreadable records instead of failing; see Gap
	Boot         uint64 // OS boot ID; detected by default on the OS file system
}

// Log is an open write-ahead log. It is safe for concurrent use, but each shard's entries must be
// appended by a single goroutine.
type Log struct {
	cfg     Config
	decayed chan error // capacity 1; see Decayed
	syncs   atomic.Uint64

	mu struct {
		sync.Mutex
		turn      sync.Cond // signalled when the writer finishes
		writing   bool      // a goroutine is the writer and owns file, spares and the files on disk
		queue     []*record // appended but not written, oldest first
		free      [][]byte  // reusable record buffers
		freeBytes int
		end       int64      // position of the next record
		durable   int64      // the log is durable up to this position
		segments  []*segment // oldest first; the last one is being written
		values    map[string][]byte
		runs      map[uint32]*run
		err       error // first write error; all later writes fail

		nextSummary int64 // position at which a summary is due
	}
	files   sync.RWMutex // read-locked while reading an entry, write-locked to close a file
	opening bool         // recovery is in progress, so entries may arrive out of order
	lost    error        // why the tail was truncated; cleared by Discard

	// Only Open writes these; see gaps.go.
	gaps      []int64           // start positions, ascending
	ends      map[uint32]uint64 // last index of each shard, if a record after the last gap states it
	unsettled bool              // no summary follows the last gap
	chained   bool              // the record before the next one was readable

	file    *segment // newest file; owned by the writer
	spares  []string // files to recycle; owned by the writer
	surplus []string // files to delete; owned by the writer
	// purgeBefore is the position of the latest Purge. Files that start earlier take no more records and are
	// not recycled. It changes only under mu while there is no writer.
	purgeBefore int64
	last        uint32 // checksum of the last record written; owned by the writer
}

// record is a batch queued for writing.
type record struct {
	buf []byte
	pos int64
	seg *segment
}

// segment is one log file.
type segment struct {
	start   int64 // position of its first record
	file    vfs.File
	filled  int64 // lower bound on the file size
	live    int64 // bytes of live entries; guarded by Log.mu
	decayed bool  // one of its entries could not be moved; guarded by Log.mu
}

// Append assigns the batch a position, makes it visible and empties it. The batch is durable once
// Wait(upTo) returns.
func (l *Log) Append(b *Batch) (upTo int64, err error) {
	if b.Empty() {
		return 0, nil
	}
	if l.cfg.ReadOnly {
		return 0, errors.New("wal: the log is read-only")
	}
	if len(b.buf) > MaxRecordBytes {
		return 0, fmt.Errorf("wal: batch of %d bytes exceeds the limit of %d", len(b.buf), MaxRecordBytes)
	}
	sum := b.sum() // expensive, so done before locking
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.appendLocked(b, sum)
}

func (l *Log) appendLocked(b *Batch, sum uint32) (int64, error) {
	if l.mu.err != nil {
		return 0, l.mu.err
	}
	seg := l.mu.segments[len(l.mu.segments)-1]
	if used := l.mu.end - seg.start; used > 0 && (used+int64(len(b.buf)) > l.cfg.SegmentBytes || seg.start < l.purgeBefore) {
		seg = &segment{start: l.mu.end}
		l.mu.segments = append(l.mu.segments, seg)
	}
	if l.mu.end == seg.start || l.mu.end >= l.mu.nextSummary {
		if err := l.summarizeLocked(seg); err != nil {
			return 0, err
		}
	}
	err := l.placeLocked(seg, b, sum)
	return l.mu.end, err
}

// placeLocked queues a record and applies its changes.
func (l *Log) placeLocked(seg *segment, b *Batch, sum uint32) error {
	r := &record{buf: l.takeLocked(b), pos: l.mu.end, seg: seg}
	h := r.buf[:headBytes] // completed by finishHeader when the record is written
	binary.LittleEndian.PutUint32(h[8:], sum)
	binary.LittleEndian.PutUint32(h[12:], uint32(len(r.buf)-headBytes))
	binary.LittleEndian.PutUint64(h[16:], uint64(r.pos))
	if err := l.changeLocked(seg, r.pos, r.buf[headBytes:]); err != nil {
		return fmt.Errorf("wal: %w", err)
	}
	l.mu.end += aligned(len(r.buf))
	l.mu.queue = append(l.mu.queue, r)
	return nil
}

// takeLocked returns the contents of b and leaves b with an empty buffer for reuse.
func (l *Log) takeLocked(b *Batch) (buf []byte) {
	if len(b.buf) < largeRecord {
		buf = append(make([]byte, 0, len(b.buf)+endBytes), b.buf...)
		b.buf = b.buf[:0]
		return buf
	}
	buf = b.buf
	if last := len(l.mu.free) - 1; last >= 0 {
		b.buf, l.mu.free = l.mu.free[last], l.mu.free[:last]
		l.mu.freeBytes -= cap(b.buf)
	} else {
		b.buf = make([]byte, 0, min(len(buf), freeBytes/4))
	}
	return buf
}

func aligned(n int) int64 { return int64(n+alignment-1) &^ (alignment - 1) }

// changeLocked applies the changes of the record at pos.
func (l *Log) changeLocked(seg *segment, pos int64, body []byte) error {
	return eachChange(body, func(c *change) error {
		switch c.op {
		case opSet:
			if v, ok := l.mu.values[string(c.key)]; ok && len(v) == len(c.value) {
				copy(v, c.value)
			} else {
				l.mu.values[string(c.key)] = append([]byte{}, c.value...)
			}
			return nil
		case opDelete:
			delete(l.mu.values, string(c.key))
			return nil
		}
		r := l.mu.runs[c.shard]
		if r == nil {
			r = new(run)
			l.mu.runs[c.shard] = r
		}
		p := place{seg, uint32(pos - seg.start + headBytes + int64(c.at)), uint32(len(c.value)), crc32.Checksum(c.value, castagnoli)}
		switch c.op {
		case opPut:
			if !l.opening && len(r.places) > 0 && c.index != r.last()+1 {
				return fmt.Errorf("entry %d of shard %d does not follow %d", c.index, c.shard, r.last())
			}
			r.cut(c.index) // the record that cut them may be in a gap
			r.put(c.index, p)
		case opMove:
			r.put(c.index, p)
		case opCut:
			r.cut(c.index)
		case opTrim:
			r.trim(c.index)
		}
		return nil
	})
}

// Apply appends a batch and waits until it is durable.
func (l *Log) Apply(b *Batch) error {
	upTo, err := l.Append(b)
	if err != nil {
		return err
	}
	return l.Wait(upTo)
}

// Get returns a copy of a small value.
func (l *Log) Get(key []byte) (value []byte, found bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	v, found := l.mu.values[string(key)]
	return append([]byte(nil), v...), found
}

// Bounds returns a shard's first and last entry index. last < first means that it has no entries.
func (l *Log) Bounds(shard uint32) (first, last uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r := l.mu.runs[shard]; r != nil && len(r.places) > 0 {
		return r.first, r.last()
	}
	return 1, 0
}

// Exceeding returns the highest index from which a shard's entries through upTo have more than limit
// bytes, or 0 if there is none.
func (l *Log) Exceeding(shard uint32, upTo uint64, limit int64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.mu.runs[shard]
	if r == nil || len(r.places) == 0 {
		return 0
	}
	for i := min(upTo, r.last()); i >= r.first && i > 0; i-- {
		if limit -= int64(r.places[i-r.first].n); limit < 0 {
			return i
		}
	}
	return 0
}

// Scan calls fn for each existing entry in [lo, hi) until fn returns false. The entry is valid only
// during the call.
func (l *Log) Scan(shard uint32, lo, hi uint64, fn func(index uint64, entry []byte) bool) error {
	var buf []byte
	for i := lo; i < hi; i++ {
		b, found, err := l.entry(shard, i, buf)
		if err != nil {
			return fmt.Errorf("wal: entry %d of shard %d: %w", i, shard, err)
		}
		if !found || !fn(i, b) {
			return nil
		}
		buf = b
	}
	return nil
}

// entry reads one entry into buf.
func (l *Log) entry(shard uint32, index uint64, buf []byte) ([]byte, bool, error) {
	for {
		p, upTo, err := l.placeOf(shard, index)
		if err != nil || p.seg == nil {
			return nil, false, err
		}
		if err := l.Wait(upTo); err != nil { // usually written long ago
			return nil, false, err
		}
		l.files.RLock()
		if now, _, err := l.placeOf(shard, index); err != nil || now != p { // the entry was moved and its old file may be gone
			l.files.RUnlock()
			continue
		}
		if cap(buf) < int(p.n) {
			buf = make([]byte, p.n)
		}
		if buf = buf[:p.n]; p.n > 0 {
			err = p.read(buf)
		}
		l.files.RUnlock()
		return buf, err == nil, err
	}
}

// placeOf returns an entry's location and the position that must be written before it can be read.
func (l *Log) placeOf(shard uint32, index uint64) (p place, upTo int64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.mu.runs[shard]
	if r == nil || len(r.places) == 0 || index < r.first || index > r.last() {
		return p, 0, nil
	}
	if p = r.places[index-r.first]; p.seg == nil {
		return p, 0, fmt.Errorf("entry is missing: %w", ErrCorrupt)
	}
	return p, min(p.seg.start+int64(p.at)+int64(p.n), l.mu.end), nil
}
