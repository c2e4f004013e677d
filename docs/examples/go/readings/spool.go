package main

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"sync"
	"unicode/utf8"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	maxReadingBytes = 256
	maxReadings     = 120     // in one batch, which then fits the preset's payload limit even if every byte is escaped
	maxBatches      = 24 * 60 // that wait for the node to accept them

	nameFormat = "%016d-%s" // a number that orders the waiting files, and a random text
)

// The two outcomes of a reading that is not acknowledged.
var (
	errRefused = errors.New("refused")
	errUnknown = errors.New("unknown")
)

// A spool keeps readings in files until the node has them. Each file is one batch, with a checksum on each line.
//
//   - A reading is acknowledged only after its file and the file's directory entry are synced.
//   - A file is never appended to after a failed write or a restart, so only its last line can be torn.
//   - A file's name is its batch's idempotency key. It is random, so no restart, clock or new disk repeats it.
type spool struct {
	fs   vfs.FS
	dir  string
	lock io.Closer // excludes a second process

	mu       sync.Mutex // guards the fields below
	batches  []string   // file names, oldest first
	current  vfs.File   // the last of the batches while it takes readings, or nil
	readings int        // in current
	next     uint64     // the next file's number
}

func openSpool(fs vfs.FS, dir string) (*spool, error) {
	if err := makeDir(fs, dir); err != nil {
		return nil, err
	}
	lock, err := fs.Lock(dir + ".lock")
	if err != nil {
		return nil, fmt.Errorf("lock %s, which only one process may use: %w", dir, err)
	}
	names, err := fs.List(dir)
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	slices.Sort(names)
	s := &spool{fs: fs, dir: dir, lock: lock}
	for _, name := range names {
		var number uint64
		var random string
		if _, err := fmt.Sscanf(name, nameFormat, &number, &random); err == nil {
			s.batches = append(s.batches, name)
			s.next = number + 1
		}
	}
	return s, nil
}

// close releases the directory. The spool then refuses readings.
func (s *spool) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closeCurrent()
	_ = s.lock.Close() // it ends with the process anyway
	s.lock = nil
}

// accept returns nil once the reading is durable. Its error wraps errRefused or errUnknown.
func (s *spool) accept(reading []byte) error {
	var compact bytes.Buffer // has no newline
	if len(reading) > maxReadingBytes || !utf8.Valid(reading) || json.Compact(&compact, reading) != nil {
		return fmt.Errorf("%w: a reading must be JSON of at most %d bytes", errRefused, maxReadingBytes)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current == nil {
		if err := s.startBatch(); err != nil {
			return fmt.Errorf("%w: %w", errRefused, err)
		}
	}
	if err := writeAndSync(s.current, record(compact.Bytes())); err != nil {
		s.closeCurrent()
		return fmt.Errorf("%w: %w", errUnknown, err)
	}
	s.readings++
	if s.readings == maxReadings {
		s.closeCurrent()
	}
	return nil
}

func (s *spool) startBatch() error {
	if s.lock == nil {
		return errors.New("the program is stopping")
	}
	if len(s.batches) >= maxBatches {
		return fmt.Errorf("%d batches wait for the node; see the log for the cause", maxBatches)
	}
	name := fmt.Sprintf(nameFormat, s.next, rand.Text())
	file, err := s.fs.Create(s.fs.PathJoin(s.dir, name), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	s.batches = append(s.batches, name)
	s.next++
	if err := syncDir(s.fs, s.dir); err != nil {
		return errors.Join(err, file.Close())
	}
	s.current = file
	s.readings = 0
	return nil
}

func (s *spool) closeCurrent() {
	if s.current != nil {
		_ = s.current.Close() // every acknowledged reading is synced
		s.current = nil
	}
}

// finishBatch ends the current batch, and returns the names of all batches. None of them gets another reading.
func (s *spool) finishBatch() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closeCurrent()
	return slices.Clone(s.batches)
}

// read returns the intact readings of a finished batch, and the number of torn or damaged lines.
func (s *spool) read(name string) (readings [][]byte, damaged int, err error) {
	file, err := s.fs.OpenReadWrite(s.fs.PathJoin(s.dir, name), vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, 0, err
	}
	defer file.Close()
	// A killed process may have left an unsynced line. A power cut must not change a batch after its submission.
	if err := file.Sync(); err != nil {
		return nil, 0, err
	}
	text, err := io.ReadAll(file)
	for line := range bytes.Lines(text) {
		_, reading, _ := bytes.Cut(bytes.TrimSuffix(line, []byte("\n")), []byte(" "))
		if bytes.Equal(line, record(reading)) {
			readings = append(readings, reading)
		} else {
			damaged++
		}
	}
	return readings, damaged, err
}

// remove deletes a finished batch durably.
func (s *spool) remove(name string) error {
	if err := s.fs.RemoveAll(s.fs.PathJoin(s.dir, name)); err != nil {
		return err
	}
	if err := syncDir(s.fs, s.dir); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.batches = slices.DeleteFunc(s.batches, func(other string) bool { return other == name })
	return nil
}

func record(reading []byte) []byte {
	return fmt.Appendf(nil, "%08x %s\n", crc32.ChecksumIEEE(reading), reading)
}
