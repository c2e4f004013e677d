package raftstore

import (
	"encoding/binary"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/quorate/quorate/raftstore/internal/wal"
)

// TestUpgradeLog converts a log to the legacy Pebble format and opens it. All acknowledged writes
// must survive, even if the upgrade is interrupted after any step.
func TestUpgradeLog(t *testing.T) {
	l := newLone(t, never)
	l.put(t, 60, 100)
	disk := l.clone()
	writeLegacyLog(t, disk)
	cfg := l.cfg
	cfg.FS = copyFS(disk)
	if _, err := OpenSurvivor(cfg); err == nil || !strings.Contains(err.Error(), "start the node once") {
		t.Errorf("as a survivor: %v", err)
	}
	if err := l.reopen(t, copyFS(disk)); err != nil {
		t.Fatal(err)
	}
	whole := false
	for steps := int32(0); !whole; steps++ {
		left, fs := steps, copyFS(disk)
		err := upgradeLog(errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpRename || op.Kind == errorfs.OpRemoveAll || op.Kind == errorfs.OpFileSync {
				if left--; left < 0 {
					return errorfs.ErrInjected
				}
			}
			return nil
		})), "/data/log", 1<<20)
		if whole = err == nil; !whole && steps > 50 {
			t.Fatalf("still failing after %d steps: %v", steps, err)
		}
		if err := l.reopen(t, fs); err != nil {
			t.Fatalf("interrupted after %d steps: %v", steps, err)
		}
	}
}

// writeLegacyLog replaces the log with a legacy Pebble database.
func writeLegacyLog(t *testing.T, fs vfs.FS) {
	t.Helper()
	l, err := wal.Open(wal.Config{FS: fs, Dir: "/data/log", ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	db, err := pebble.Open("/data/former", &pebble.Options{FS: fs, FormatMajorVersion: pebble.FormatNewest, Logger: &pebbleLogger{log: testDiscard}})
	if err != nil {
		t.Fatal(err)
	}
	set := func(k, v []byte) {
		if err := db.Set(k, v, pebble.Sync); err != nil {
			t.Fatal(err)
		}
	}
	for _, k := range [][]byte{identityKey, shardCountKey, logKey(0, 'h'), logKey(0, 't')} {
		v, found := l.Get(k)
		if !found {
			t.Fatalf("no value %q", k)
		}
		set(k, v)
	}
	first, last := l.Bounds(0)
	err = l.Scan(0, first, last+1, func(index uint64, entry []byte) bool {
		set(binary.BigEndian.AppendUint64(logKey(0, 'e'), index), entry)
		return true
	})
	if err != nil || last-first < 59 {
		t.Fatalf("entries %d to %d: %v", first, last, err)
	}
	for _, err := range []error{l.Close(), db.Close(), fs.RemoveAll("/data/log"), fs.Rename("/data/former", "/data/log"), syncDir(fs, "/data")} { // without the sync, a clone would still have the old directory
		if err != nil {
			t.Fatal(err)
		}
	}
}
