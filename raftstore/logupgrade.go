package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate/quorate/raftstore/internal/wal"
)

// Older versions stored the log in Pebble, with the same small values and each entry under the
// big-endian key 'l' shard 'e' index. The upgrade copies that database to a new directory and then
// swaps the two. After a crash, the directory suffixes show which copy is complete.
const (
	oldLogSuffix = ".old"
	newLogSuffix = ".new"
)

// upgradeLog converts the log in dir to the current format, if needed.
func upgradeLog(fs vfs.FS, dir string, segmentBytes int64) error {
	names, err := fs.List(dir)
	_, errOld := fs.Stat(dir + oldLogSuffix)
	switch missing := errors.Is(err, os.ErrNotExist); {
	case err != nil && !missing:
		return err
	case missing && errOld != nil:
		return nil // a fresh directory
	case !missing && isOldLog(names):
		if err := copyOldLog(fs, dir, segmentBytes); err != nil {
			return fmt.Errorf("convert the log of an earlier version: %w", err)
		}
		if err := fs.Rename(dir, dir+oldLogSuffix); err != nil {
			return err
		}
		missing, errOld = true, nil
		fallthrough
	case missing:
		if err := errors.Join(fs.Rename(dir+newLogSuffix, dir), syncDir(fs, fs.PathDir(dir))); err != nil {
			return err
		}
	}
	if errOld != nil {
		return nil
	}
	return fs.RemoveAll(dir + oldLogSuffix)
}

func isOldLog(names []string) bool {
	return slices.ContainsFunc(names, func(n string) bool { return strings.HasPrefix(n, "MANIFEST-") })
}

func copyOldLog(fs vfs.FS, dir string, segmentBytes int64) error {
	if err := fs.RemoveAll(dir + newLogSuffix); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	db, err := pebble.Open(dir, &pebble.Options{FS: fs, ReadOnly: true, Logger: &pebbleLogger{fatal: func(error) {}}})
	if err != nil {
		return err
	}
	defer db.Close()
	l, err := wal.Open(wal.Config{FS: fs, Dir: dir + newLogSuffix, SegmentBytes: segmentBytes})
	if err != nil {
		return err
	}
	return errors.Join(copyOldRows(db, l), l.Close())
}

func copyOldRows(db *pebble.DB, l *wal.Log) error {
	it, err := db.NewIter(nil)
	if err != nil {
		return err
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		k := it.Key()
		v, err := it.ValueAndErr()
		if err != nil {
			return err
		}
		var b wal.Batch
		if len(k) == 1+4+1+8 && k[0] == 'l' && k[5] == 'e' {
			b.Put(binary.BigEndian.Uint32(k[1:]), binary.BigEndian.Uint64(k[6:]), v, nil)
		} else {
			b.Set(k, v)
		}
		if _, err := l.Append(&b); err != nil {
			return err
		}
	}
	return it.Error()
}
