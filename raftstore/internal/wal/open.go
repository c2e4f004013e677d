package wal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	suffix      = ".wal"
	spareSuffix = ".spare"

	defaultSegmentBytes = 16 << 20

	noNextFile = math.MaxInt64
)

// Open opens the log in a directory, which may be empty. It discards a torn write at the tail and
// returns ErrCorrupt for any other damage.
func Open(cfg Config) (*Log, error) {
	if cfg.FS == nil {
		cfg.FS = vfs.Default
	}
	if cfg.ReadOnly { // a rescue wraps the file system
		cfg.Boot = cmp.Or(cfg.Boot, bootID(vfs.Root(cfg.FS)))
	}
	cfg.SegmentBytes, cfg.Boot = cmp.Or(cfg.SegmentBytes, defaultSegmentBytes), cmp.Or(cfg.Boot, bootID(cfg.FS))
	l := &Log{cfg: cfg, decayed: make(chan error, 1), ends: map[uint32]uint64{}}
	l.mu.turn.L = &l.mu.Mutex
	l.mu.values, l.mu.runs = map[string][]byte{}, map[uint32]*run{}
	if err := l.open(); err != nil {
		for _, s := range l.mu.segments {
			if s.file != nil {
				err = errors.Join(err, s.file.Close())
			}
		}
		return nil, fmt.Errorf("wal: %s: %w", cfg.Dir, err)
	}
	return l, nil
}

func (l *Log) open() error {
	if !l.cfg.ReadOnly {
		if err := l.cfg.FS.MkdirAll(l.cfg.Dir, 0o755); err != nil {
			return err
		}
		if err := l.syncDir(l.cfg.FS.PathDir(l.cfg.Dir)); err != nil {
			return err
		}
	}
	starts, err := l.list()
	if err != nil {
		return err
	}
	l.opening = true
	for i, start := range starts {
		next := int64(noNextFile)
		if i+1 < len(starts) {
			next = starts[i+1]
		}
		if err := l.read(start, next); err != nil {
			return fmt.Errorf("%016x%s: %w", start, suffix, err)
		}
	}
	l.opening = false
	if err := l.missingEntries(); err != nil && !l.cfg.SkipGaps {
		return err
	}
	l.mu.nextSummary = l.mu.end + summaryInterval
	sure := l.mu.durable
	l.mu.durable = l.mu.end
	if len(l.mu.segments) == 0 {
		l.mu.segments = []*segment{{start: l.mu.end}}
		return nil
	}
	l.file = l.mu.segments[len(l.mu.segments)-1]
	if l.cfg.ReadOnly {
		return nil
	}
	return l.resync(sure)
}

// resync rewrites and syncs the log from the given position. An fsync alone is not enough: after a
// failed fsync, the OS may mark pages clean and keep serving them although they never reached the
// disk.
func (l *Log) resync(from int64) error {
	s := l.file
	if from = max(from, s.start); from < l.mu.end {
		b := make([]byte, l.mu.end-from, l.mu.end-from+endBytes)
		if _, err := s.file.ReadAt(b, from-s.start); err != nil && !errors.Is(err, io.EOF) { // the final padding may be missing
			return err
		}
		if l.lost == nil { // if salvaged, the damaged tail must remain detectable
			b = l.appendEnd(b, from)
		}
		if err := s.write(b, from-s.start, false); err != nil {
			return err
		}
	}
	return errors.Join(l.sync(), l.syncDir(l.cfg.Dir))
}

// list returns the start positions of the log files and deletes leftover spare files.
func (l *Log) list() (starts []int64, err error) {
	names, err := List(l.cfg.FS, l.cfg.Dir)
	if err != nil {
		if errors.Is(err, os.ErrNotExist) && l.cfg.ReadOnly {
			return nil, nil
		}
		return nil, err
	}
	for _, name := range names {
		if strings.HasSuffix(name, spareSuffix) {
			if !l.cfg.ReadOnly { // simpler than verifying that it can be recycled
				if err := l.cfg.FS.Remove(l.cfg.FS.PathJoin(l.cfg.Dir, name)); err != nil {
					return nil, err
				}
			}
			continue
		}
		digits, ok := strings.CutSuffix(name, suffix)
		start, err := strconv.ParseInt(digits, 16, 64)
		if !ok || err != nil || l.cfg.FS.PathBase(l.path(start)) != name {
			return nil, fmt.Errorf("%s is not a log file", name)
		}
		starts = append(starts, start)
	}
	slices.Sort(starts)
	return starts, nil
}

// read replays one file. next is the start of the following one.
func (l *Log) read(start, next int64) error {
	l.mu.end = start
	s := &segment{start: start}
	name := l.path(start)
	var err error
	if l.cfg.ReadOnly {
		s.file, err = l.cfg.FS.Open(name)
	} else {
		s.file, err = l.cfg.FS.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
	}
	if err != nil {
		return err
	}
	l.mu.segments = append(l.mu.segments, s)
	info, err := s.file.Stat()
	if err != nil {
		return err
	}
	s.filled = info.Size()
	b := make([]byte, min(s.filled, next-start))
	_, err = s.file.ReadAt(b, 0)
	if err == nil || errors.Is(err, io.EOF) {
		return l.readRecords(s, b, next)
	}
	appendable := next == noNextFile && !l.cfg.ReadOnly
	if !isBadSector(err) || !l.cfg.SkipGaps || appendable {
		return err
	}
	return l.readAroundBadSectors(s, b, next)
}

// readRecords replays the contents b of a file.
func (l *Log) readRecords(s *segment, b []byte, next int64) error {
	last := next == noNextFile
	for l.mu.end < next {
		at := l.mu.end - s.start
		h, body, ok := recordAt(b, at, s.start)
		if ok && (!l.chained || h.before == l.last) {
			if err := l.replay(s, l.mu.end, body); err != nil {
				return fmt.Errorf("record at %d: %w: %w", at, err, ErrCorrupt)
			}
			l.last, l.mu.durable = h.sum, max(l.mu.durable, h.durable)
			l.chained = true
			l.mu.end += aligned(headBytes + len(body))
			continue
		}
		if l.cfg.SkipGaps {
			if later, found := nextRecord(b, at, s.start, last); found {
				l.skipTo(s.start + later)
				continue
			}
			if !last {
				l.skipTo(next)
				return nil
			}
		}
		// Older files are deleted only after the first record of the oldest remaining one is durable.
		if !last || s.start > 0 && l.mu.end == l.mu.segments[0].start {
			return fmt.Errorf("cannot read durable record at %d: %w", at, ErrCorrupt)
		}
		err := l.checkTail(b, at, s.start)
		if l.cfg.Salvage {
			l.lost, err = err, nil
		}
		return err
	}
	return nil
}

// checkTail checks an offset of the last file that has no valid record. It returns nil for the end of the log and
// ErrCorrupt for damage.
func (l *Log) checkTail(b []byte, at, start int64) error {
	for later := at + alignment; later+headBytes <= int64(len(b)); later += alignment {
		h, ok := headAt(b[later:], start+later)
		switch {
		case !ok:
		case h.isEndMarker():
			if l.cfg.Boot != 0 && uint64(h.durable) == l.cfg.Boot {
				return fmt.Errorf("cannot read completely written record at %d: %w", at, ErrCorrupt)
			}
		case h.durable > start+at:
			return fmt.Errorf("cannot read durable record at %d: %w", at, ErrCorrupt)
		}
	}
	return nil
}

type head struct {
	sum, before, body uint32
	length            int64 // of the body
	durable           int64
}

// headAt decodes and verifies the record header for log position pos.
func headAt(b []byte, pos int64) (h head, ok bool) {
	le := binary.LittleEndian
	if len(b) < headBytes || le.Uint64(b[16:]) != uint64(pos) {
		return h, false
	}
	h = head{le.Uint32(b), le.Uint32(b[4:]), le.Uint32(b[8:]), int64(le.Uint32(b[12:])), int64(le.Uint64(b[24:]))}
	return h, crc32.Checksum(b[4:headBytes], castagnoli) == h.sum
}

// recordAt decodes and verifies the record at a file offset.
func recordAt(b []byte, at, start int64) (h head, body []byte, ok bool) {
	b = b[min(at, int64(len(b))):]
	if h, ok = headAt(b, start+at); !ok || h.length > int64(len(b))-headBytes {
		return h, nil, false
	}
	body = b[headBytes : headBytes+h.length]
	return h, body, crc32.Checksum(body, castagnoli) == h.body
}
