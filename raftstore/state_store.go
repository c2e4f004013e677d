package raftstore

import (
	"context"
	"io"
)

// stateStore is the state database as the rest of the store uses it. [stateDB] implements it with Pebble.
//
// It is an interface to save compile time. The compiler instantiates the methods of every generic type that is
// reachable from an imported type, also through unexported fields and method signatures. Pebble has about 700 such
// methods, which every package that can reach a [Store] would compile again.
type stateStore interface {
	checkpoint(shard uint32) (checkpoint, bool, error)
	reader(shard uint32) Reader
	write(name string, writes []*stateWrite, pace *pacer) error
	remove(shard uint32) error
	dropDamagedDerivedRows(shard uint32) (dropped bool, err error)
	close() error

	// Snapshots.
	view(shard uint32) (stateView, error)
	stage(name string) stagedState
	incompleteSnapshots() uint64

	// Disk space.
	addGarbage(bytes int64)
	garbageBytes() int64
	compactGarbage(ctx context.Context, s *Store, eager bool) (compacted bool, err error)
	compactRanges(ctx context.Context, shard uint32, ranges []KeyRange) error
	compactOldVersions(ctx context.Context, ranges []KeyRange) error
	unusedFiles(dir string) ([]string, error)

	// Damage.
	tables() []tableInfo
	updateSpares()
	verifyTable(path string, pace func(int) error) error
	readableKeys(dir string, shard uint32) (keys, damaged []string, err error)
}

// stateView is a shard's state checkpoint as of one moment. [iteratorView] implements it.
type stateView interface {
	// stream writes the checkpoint and then calls journal. It is safe for concurrent use.
	stream(term uint64, base journalBase, w io.Writer, journal func(sw *snapshotWriter, from, to journalBase) error) error
	close()
}

// stagedState collects the rows of a snapshot in the staging directory. [tableSet] implements it.
type stagedState interface {
	set(key, value []byte) error
	cut() error
	journalPath() string
	install(shard uint32) error
	abort() error
}
