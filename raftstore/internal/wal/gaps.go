package wal

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"syscall"
)

// A gap is a range of durable records that cannot be read. It may have held any change, so after a gap the small
// values may be outdated, a shard may have had more entries, and its earlier entries may have been replaced.
//
// A summary record settles the first two questions: it repeats all small values and each shard's last index. The
// third needs raft's terms, so Spans leaves it to the caller. A summary consists of changes that have no effect on
// an intact log, which lets earlier versions read it.

// A summary starts each file. Another follows after summaryInterval bytes, or after summaryRatio times its own size
// if that is more.
const (
	summaryInterval = 256 << 10
	summaryRatio    = 256
)

// summaryPrefix starts the body of a summary. It deletes a key that is never set.
var summaryPrefix = []byte{opDelete, 1, 0}

// Summarize appends a summary, so that no earlier record is needed for anything but its entries.
func (l *Log) Summarize() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.err != nil {
		return l.mu.err
	}
	return l.summarizeLocked(l.mu.segments[len(l.mu.segments)-1])
}

func (l *Log) summarizeLocked(seg *segment) error {
	if len(l.mu.values) == 0 {
		return nil
	}
	b := Batch{buf: append(make([]byte, headBytes), summaryPrefix...)}
	for k, v := range l.mu.values {
		b.Set([]byte(k), v)
	}
	for shard, r := range l.mu.runs {
		if len(r.places) == 0 {
			b.Cut(shard, 0)
		} else {
			b.Cut(shard, r.last()+1)
		}
	}
	l.mu.nextSummary = l.mu.end + max(summaryInterval, summaryRatio*int64(len(b.buf)))
	return l.placeLocked(seg, &b, b.sum())
}

// replay applies a record during Open, and tracks where each shard's entries end.
func (l *Log) replay(seg *segment, pos int64, body []byte) error {
	summary := bytes.HasPrefix(body, summaryPrefix)
	if summary {
		clear(l.mu.values)
		l.unsettled = false
	}
	if err := l.changeLocked(seg, pos, body); err != nil {
		return err
	}
	return eachChange(body, func(c *change) error {
		switch c.op {
		case opPut:
			l.ends[c.shard] = c.index
		case opCut:
			l.ends[c.shard] = max(c.index, 1) - 1
		}
		return nil
	})
}

// skipTo records a gap from the current end of the log to pos.
func (l *Log) skipTo(pos int64) {
	l.gaps = append(l.gaps, l.mu.end)
	l.mu.end = pos
	l.unsettled, l.chained = true, false
	clear(l.ends)
}

// badSectorBytes is the unit in which a file with a bad sector is read.
const badSectorBytes = 4096

func isBadSector(err error) bool {
	return errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EBADMSG)
}

// readAroundBadSectors reads a file's intact sectors into b, and replays them. A bad sector after the log's last
// readable record may have held more, so it counts as a lost tail.
func (l *Log) readAroundBadSectors(s *segment, b []byte, next int64) error {
	var at, badUntil int64
	for sector := range slices.Chunk(b, badSectorBytes) {
		_, err := s.file.ReadAt(sector, at)
		at += int64(len(sector))
		if isBadSector(err) {
			clear(sector)
			badUntil = at
		} else if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
	}
	if err := l.readRecords(s, b, next); err != nil {
		return err
	}
	if next == noNextFile && s.start+badUntil > l.mu.end {
		l.lost = fmt.Errorf("a bad sector follows the record that ends at %d: %w", l.mu.end-s.start, ErrCorrupt)
	}
	return nil
}

// nextRecord returns the offset of the first valid record after the invalid one at the given offset. In the last
// file, some record must prove that the invalid one was durable. Otherwise the rest may be left from a torn write.
func nextRecord(b []byte, at, start int64, last bool) (next int64, found bool) {
	later := at + alignment
	if h, ok := headAt(b[min(at, int64(len(b))):], start+at); ok {
		later = at + aligned(headBytes+int(h.length))
	}
	for ; later+headBytes <= int64(len(b)); later += alignment {
		h, _, ok := recordAt(b, later, start)
		if !ok {
			continue
		}
		if next == 0 {
			next = later
		}
		if !last || h.durable > start+at {
			return next, true
		}
	}
	return 0, false
}

// Gap describes the first damage that Open skipped under Config.SkipGaps, or returns nil. Call it before any Append.
func (l *Log) Gap() error {
	if len(l.gaps) == 0 {
		return l.missingEntries()
	}
	file := l.mu.segments[0]
	for _, s := range l.mu.segments {
		if s.start <= l.gaps[0] {
			file = s
		}
	}
	return fmt.Errorf("wal: %s: cannot read durable record at %d: %w", l.path(file.start), l.gaps[0]-file.start, ErrCorrupt)
}

func (l *Log) missingEntries() error {
	for shard, r := range l.mu.runs {
		if !r.complete() {
			return fmt.Errorf("entries of shard %d between %d and %d are missing: %w", shard, r.first, r.last(), ErrCorrupt)
		}
	}
	return nil
}

// Settled reports whether a summary followed the last gap, so that the small values are current.
func (l *Log) Settled() bool { return !l.unsettled }

// End returns the index of a shard's last entry at Open, even if that entry is unreadable. It may be 0 if the shard
// had no entries. known is false if a gap may hide later entries.
func (l *Log) End(shard uint32) (index uint64, known bool) {
	index, known = l.ends[shard]
	return index, known || l.Settled()
}

// Span is a range of readable entries with no gap between their records.
type Span struct {
	First, Last uint64
	LaterGaps   int // each may have replaced these entries
}

// Spans returns a shard's readable entries in ascending order.
func (l *Log) Spans(shard uint32) (spans []Span) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.mu.runs[shard]
	if r == nil {
		return nil
	}
	for i, p := range r.places {
		if p.seg == nil {
			continue
		}
		earlier, _ := slices.BinarySearch(l.gaps, p.seg.start+int64(p.at))
		index, later := r.first+uint64(i), len(l.gaps)-earlier
		if n := len(spans) - 1; n >= 0 && spans[n].Last+1 == index && spans[n].LaterGaps == later {
			spans[n].Last = index
		} else {
			spans = append(spans, Span{index, index, later})
		}
	}
	return spans
}

// InClosedFile reports whether an entry is in a file that takes no more records.
func (l *Log) InClosedFile(shard uint32, index uint64) bool {
	p, _, _ := l.placeOf(shard, index) // a missing entry is in no file
	l.mu.Lock()
	defer l.mu.Unlock()
	return p.seg != nil && p.seg != l.mu.segments[len(l.mu.segments)-1]
}
