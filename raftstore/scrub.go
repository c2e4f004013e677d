package raftstore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Scrub verifies the checksums of the log and the tables, bypassing the block cache. It returns the first damage
// as ErrCorrupt. It calls pace with the size of each read, without holding a lock, and stops if pace fails.
func (s *Store) Scrub(pace func(bytes int) error) error {
	err := s.verifyLog(pace)
	for _, name := range s.state.tableNames() {
		if err != nil {
			break
		}
		damage := containPanic(func() error { return s.state.verifyTable(s.fs.PathJoin(s.path("state"), name), pace) })
		if damage != nil && slices.Contains(s.state.tableNames(), name) { // otherwise a compaction has deleted it
			err = fmt.Errorf("state: %s: %w", name, readError(damage))
		}
	}
	if stopped := pace(0); stopped != nil {
		return stopped
	}
	return asDamage(err)
}

// tableNames returns the file names of the tables in use.
func (d *stateDB) tableNames() (names []string) {
	d.life.RLock()
	defer d.life.RUnlock()
	if d.life.closed {
		return nil
	}
	levels, _ := d.db.SSTables() // without options it does no I/O
	for _, table := range slices.Concat(levels...) {
		names = append(names, fmt.Sprintf("%s.sst", table.BackingSSTNum))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (d *stateDB) verifyTable(path string, pace func(int) error) error {
	f, err := d.fs.Open(path)
	if err != nil {
		return err
	}
	file, err := sstable.NewSimpleReadable(pacedFile{f, pace})
	if err != nil {
		return errors.Join(err, f.Close())
	}
	table, err := sstable.NewReader(context.Background(), file, d.opts.MakeReaderOptions())
	if err != nil {
		return errors.Join(err, file.Close())
	}
	defer table.Close()
	return table.ValidateBlockChecksums()
}

type pacedFile struct {
	vfs.File
	pace func(int) error
}

func (f pacedFile) ReadAt(b []byte, at int64) (int, error) {
	if err := f.pace(len(b)); err != nil {
		return 0, err
	}
	return f.File.ReadAt(b, at)
}
