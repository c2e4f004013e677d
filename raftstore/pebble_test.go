package raftstore

import (
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// A node that holds its ledger format must be able to return to the previous release, whose Pebble opens no newer files.
func TestPebbleFormatIsTheReleasedOne(t *testing.T) {
	const released pebble.FormatMajorVersion = 24
	db, _, err := openPebble("state", "state", vfs.NewMem(), nil, stateOptions, testDiscard, func(err error) { t.Error(err) })
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if got := db.FormatMajorVersion(); got != released {
		t.Errorf("a new database has Pebble's format %d, want %d", got, released)
	}
}
