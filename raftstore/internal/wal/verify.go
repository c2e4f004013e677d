package wal

import (
	"bufio"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
)

// Verify reads every durable record that Open would read, and returns the first error. It calls pace with the
// size of each record. It may run concurrently with writes.
func (l *Log) Verify(pace func(bytes int) error) error {
	l.mu.Lock()
	segments, end := slices.Clone(l.mu.segments), l.mu.durable
	l.mu.Unlock()
	for _, s := range slices.Backward(segments) {
		if s.start >= end {
			continue
		}
		err := l.verifyFile(s.start, end, pace)
		l.mu.Lock()
		recycled := !slices.Contains(l.mu.segments, s)
		l.mu.Unlock()
		if err != nil && !recycled {
			return fmt.Errorf("wal: %s: %w", l.path(s.start), err)
		}
		end = s.start
	}
	return nil
}

func (l *Log) verifyFile(start, end int64, pace func(int) error) error {
	f, err := l.cfg.FS.Open(l.path(start))
	if err != nil {
		return err
	}
	defer f.Close()
	r := bufio.NewReaderSize(io.NewSectionReader(f, 0, end-start), 64<<10)
	header := make([]byte, headBytes)
	for at := start; at < end; {
		_, err := io.ReadFull(r, header)
		h, ok := headAt(header, at)
		var sum uint32
		for left := h.length; ok && err == nil && left > 0; {
			var part []byte
			part, err = r.Peek(int(min(left, int64(r.Size()))))
			sum = crc32.Update(sum, castagnoli, part)
			_, _ = r.Discard(len(part)) // cannot fail after Peek
			left -= int64(len(part))
		}
		if err == nil && (!ok || sum != h.body) {
			err = ErrCorrupt
		}
		if err != nil {
			return fmt.Errorf("record at %d: %w", at-start, err)
		}
		size := aligned(headBytes + int(h.length))
		_, _ = r.Discard(int(size - headBytes - h.length)) // the final padding may be missing
		if err := pace(int(size)); err != nil {
			return err
		}
		at += size
	}
	return nil
}

// read fills buf with the entry. Without the checksum, an entry that decayed after Open would be applied, sent to
// peers, or moved into a record with a valid checksum.
func (p place) read(buf []byte) error {
	if _, err := p.seg.file.ReadAt(buf, int64(p.at)); err != nil {
		return fmt.Errorf("%w: %w", err, ErrCorrupt)
	}
	if crc32.Checksum(buf, castagnoli) != p.sum {
		return fmt.Errorf("checksum mismatch: %w", ErrCorrupt)
	}
	return nil
}
