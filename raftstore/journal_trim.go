package raftstore

import (
	"errors"
	"fmt"
	"slices"
)

// TrimJournal discards a shard's journal before offset, which must be a file boundary (see
// JournalFiles). The files are deleted after the next state checkpoint. Later snapshots and backups
// start at offset and carry note, the caller's description of the discarded data. Archive any data
// that must be kept before calling it.
func (s *Store) TrimJournal(shard uint32, offset int64, note []byte) error {
	sh := s.shard(shard)
	if sh == nil {
		return fmt.Errorf("raftstore: shard %d: %w", shard, ErrNoShard)
	}
	if err := sh.journal.trim(offset, note); err != nil {
		return fmt.Errorf("raftstore: shard %d: journal: %w", shard, err)
	}
	return nil
}

// JournalFloor returns the first retained offset of a shard's journal and the note passed to
// TrimJournal. The offset is 0 if the journal was never trimmed.
func (s *Store) JournalFloor(shard uint32) (start int64, note []byte) {
	if sh := s.shard(shard); sh != nil {
		f := sh.journal.beginning()
		return f.bytes, f.note
	}
	return 0, nil
}

// JournalFiles returns the start offsets of a shard's journal files in ascending order.
func (s *Store) JournalFiles(shard uint32) []int64 {
	if sh := s.shard(shard); sh != nil {
		return sh.journal.starts()
	}
	return nil
}

// CutJournal starts a new journal file, so that TrimJournal can later trim up to the current
// offset.
func (s *Store) CutJournal(shard uint32) error {
	sh := s.shard(shard)
	if sh == nil {
		return fmt.Errorf("raftstore: shard %d: %w", shard, ErrNoShard)
	}
	if err := sh.journal.roll(); err != nil {
		return fmt.Errorf("raftstore: shard %d: journal: %w", shard, err)
	}
	return nil
}

// maxFloorNote is the maximum size of the note passed to TrimJournal.
const maxFloorNote = 16 << 10

// journalFloor is a journal's first retained offset and the note about the trimmed data.
type journalFloor struct {
	journalBase
	note []byte
}

// trim moves the floor to the segment that starts at offset. Earlier segments are deleted after the
// next state checkpoint. It is safe for concurrent use.
func (j *journal) trim(offset int64, note []byte) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	switch {
	case offset <= j.mu.floor.bytes:
		return nil // already trimmed
	case len(note) > maxFloorNote:
		return fmt.Errorf("note of %d bytes exceeds the limit of %d", len(note), maxFloorNote)
	}
	for _, s := range j.mu.segs {
		if s.start == offset {
			j.mu.floor = journalFloor{journalBase{s.start, s.sum}, slices.Clone(note)}
			return nil
		}
	}
	return fmt.Errorf("no file begins at %d", offset)
}

// nextFloor returns the floor for the next state checkpoint.
func (j *journal) nextFloor() journalFloor {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.mu.floor
}

// beginning returns the floor of the last state checkpoint.
func (j *journal) beginning() journalFloor {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.mu.kept
}

// trimmed reports whether a state checkpoint is needed to record a new floor or to delete files.
func (j *journal) trimmed() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.mu.floor.bytes != j.mu.kept.bytes || j.mu.pins == 0 && len(j.mu.segs) > 1 && j.mu.segs[1].start <= j.mu.kept.bytes
}

// starts returns the start offsets of the files.
func (j *journal) starts() []int64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	list := make([]int64, len(j.mu.segs))
	for i, s := range j.mu.segs {
		list[i] = s.start
	}
	return list
}

// dropAtOnce limits the files deleted per state checkpoint, because deletion blocks Apply. Later
// checkpoints delete the rest.
const dropAtOnce = 4

// drop deletes the files before the floor of the checkpoint just written, unless the journal is
// pinned. Only the shard's goroutine may call it, because a snapshot installation can create files
// with the same names.
func (j *journal) drop(floor journalFloor) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.mu.kept = floor
	var errs []error
	for n := 0; n < dropAtOnce && j.mu.pins == 0 && !j.mu.closed && len(j.mu.segs) > 1 && j.mu.segs[1].start <= floor.bytes; n++ {
		s := j.mu.segs[0]
		j.mu.segs = slices.Clone(j.mu.segs[1:])
		errs = append(errs, j.releaseSegmentLocked(s), removeSegments(j.fs, []*segment{s}))
	}
	return errors.Join(errs...)
}

// roll starts a new file unless the current one is empty. It is safe for concurrent use.
func (j *journal) roll() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.readableLocked(); err != nil {
		return err
	}
	if j.mu.size == j.mu.segs[len(j.mu.segs)-1].start {
		return nil
	}
	return j.rollLocked()
}

// leftover returns the size of the files before the floor, and whether a snapshot transfer pins the journal.
func (j *journal) leftover() (bytes int64, pinned bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return max(j.mu.floor.bytes-j.mu.segs[0].start, 0), j.mu.pins > 0
}
