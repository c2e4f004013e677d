package raftstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Scrub verifies the checksums of the log and the tables, bypassing the block cache. It returns the first damage
// as ErrCorrupt, preferring any other to that of payloads.
// It calls pace with the size of each read, without holding a lock, and stops if pace fails.
func (s *Store) Scrub(pace func(bytes int) error) error {
	err := s.verifyLog(pace)
	for _, table := range s.state.tables() {
		if err != nil && !OnlyPayloads(err) {
			break
		}
		verify := func() error { return s.state.verifyTable(s.fs.PathJoin(s.path("state"), table.name), pace) }
		damage := containPanic(func() error { return reread(verify) })
		if damage != nil && slices.Contains(s.state.tables(), table) { // otherwise a compaction has deleted it
			err = markPayloads(fmt.Errorf("state: %s: %w", table.name, readError(damage)), table.payloads)
		}
	}
	if stopped := pace(0); stopped != nil {
		return stopped
	}
	return asDamage(err)
}

// tableInfo describes a table in use.
type tableInfo struct {
	name     string // of its file
	payloads bool   // it holds nothing else
	vital    bool   // it may hold a checkpoint key or rows of shard 0
}

// tables returns the tables in use.
func (d *stateDB) tables() (list []tableInfo) {
	d.life.RLock()
	defer d.life.RUnlock()
	if d.life.closed {
		return nil
	}
	levels, _ := d.db.SSTables() // without options it does no I/O
	for _, table := range slices.Concat(levels...) {
		first, last := table.Smallest.UserKey, table.Largest.UserKey
		info := tableInfo{name: fmt.Sprintf("%s.sst", table.BackingSSTNum), payloads: isPayloadRange(first, last)}
		info.vital = shardOfKey(first) == 0 || bytes.Compare(first, checkpointKey(shardOfKey(last))) <= 0
		list = append(list, info)
	}
	slices.SortFunc(list, func(a, b tableInfo) int { return strings.Compare(a.name, b.name) })
	return slices.Compact(list)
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
