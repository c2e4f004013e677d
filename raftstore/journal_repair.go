package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// patchSegments fills missing journal data with zeros, which never form a valid record. The replica
// can run without these records and repair them from a peer with [Store.MendJournal].
func patchSegments(fs vfs.FS, dir string, shard uint32, e extent) error {
	all, err := listSegments(fs, dir, shard)
	if err != nil {
		return err
	}
	last := &segment{path: fs.PathJoin(dir, segmentName(shard, e.floor)), start: e.floor.bytes}
	for _, s := range all {
		switch {
		case s.start == e.floor.bytes && s.sum == e.floor.sum:
			last = s
		case s.start > e.floor.bytes && s.start < e.size && !e.whole:
			err = errors.Join(err, last.fill(fs, s.start))
			last = s
		}
	}
	return errors.Join(err, last.fill(fs, e.size), syncDir(fs, dir))
}

// fill extends the file with zeros up to the journal offset end.
func (s *segment) fill(fs vfs.FS, end int64) error {
	if s.bytes >= end-s.start && s.bytes > 0 {
		return nil
	}
	f, err := fs.OpenReadWrite(s.path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	zeros := make([]byte, 64<<10)
	for at := s.bytes; at < end-s.start && err == nil; at += int64(len(zeros)) {
		_, err = f.WriteAt(zeros[:min(int64(len(zeros)), end-s.start-at)], at)
	}
	return errors.Join(err, f.Sync(), f.Close())
}

// JournalPatched reports whether a shard's journal files were missing or truncated when the store
// was opened.
func (s *Store) JournalPatched(shard uint32) bool {
	sh := s.shard(shard)
	return sh != nil && sh.journal.patched
}

// MendJournal durably overwrites the record at offset and returns the previous bytes. Journals are
// byte-identical across replicas, so a damaged record can be repaired from a peer. The caller is
// responsible for the offset and content. MendJournal never extends the journal.
func (s *Store) MendJournal(shard uint32, offset int64, record []byte) (was []byte, err error) {
	sh := s.shard(shard)
	if sh == nil {
		return nil, fmt.Errorf("raftstore: shard %d: %w", shard, ErrNoShard)
	}
	if was, err = sh.journal.repair(offset, record); err != nil {
		return was, fmt.Errorf("raftstore: shard %d: journal: %w", shard, err)
	}
	return was, nil
}

func (j *journal) repair(offset int64, record []byte) (was []byte, err error) {
	if len(record) == 0 || len(record) > maxJournalRecord {
		return nil, fmt.Errorf("invalid record length %d", len(record))
	}
	s, end, err := j.acquireAt(offset)
	if err != nil {
		return nil, err
	}
	defer func() {
		if rerr := j.release([]*segment{s}); err == nil {
			err = rerr
		}
	}()
	frame := make([]byte, journalFrameBytes, journalFrameBytes+len(record))
	binary.LittleEndian.PutUint32(frame, uint32(len(record)))
	binary.LittleEndian.PutUint32(frame[4:], crcOf(record))
	frame = append(frame, record...)
	if offset+int64(len(frame)) > end {
		return nil, fmt.Errorf("%d bytes at offset %d extend past the file's end at %d", len(frame), offset, end)
	}
	was = make([]byte, len(frame))
	if n, err := s.file.ReadAt(was, offset-s.start); err != nil && err != io.EOF {
		was = was[:n] // unreadable, but the write may still succeed
	}
	if _, err = s.file.WriteAt(frame, offset-s.start); err == nil {
		err = s.file.SyncData()
	}
	return was, err
}

// JournalFrame returns the size of a record in the journal, including its header.
func JournalFrame(record []byte) int64 { return int64(journalFrameBytes + len(record)) }
