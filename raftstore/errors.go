package raftstore

import (
	"errors"
	"fmt"

	"github.com/quorate/quorate/raftstore/internal/wal"
)

// Errors returned by the store. For a proposal or read, every error except ErrUnknown means that it
// had no effect.
var (
	// ErrUnknown means that the command may or may not take effect, now or later.
	ErrUnknown = errors.New("outcome unknown")
	// ErrOverloaded means that the shard's mailbox is full.
	ErrOverloaded = errors.New("overloaded")
	// ErrDiskFull means that new work was rejected for lack of disk space. Retry later.
	ErrDiskFull = errors.New("disk almost full")
	// ErrTooLarge means that the command exceeds Config.MaxCommandBytes.
	ErrTooLarge = errors.New("command too large")
	// ErrStopped means that the store is closed, has not started or has failed.
	ErrStopped error = stoppedError{}
	// ErrNoShard means that this process has no replica of the shard.
	ErrNoShard = errors.New("no local replica of the shard")
	// ErrCorrupt means that data on disk or on the wire is damaged.
	ErrCorrupt = wal.ErrCorrupt
	// ErrChangePending means that another membership change may be in progress.
	ErrChangePending = errors.New("another membership change is in progress")
	// ErrTrimmed means that the requested part of the journal was deleted by Store.TrimJournal.
	ErrTrimmed = errors.New("this part of the journal was trimmed")
	// ErrMalformed means that a message or stream violates the protocol.
	ErrMalformed = errors.New("malformed")
)

// stoppedError is the type of ErrStopped. Its StoreStopped method lets a package recognize the error
// without importing this one, which would link Pebble. ErrCorrupt has StoreCorrupt for the same reason.
type stoppedError struct{}

func (stoppedError) Error() string { return "store stopped" }
func (stoppedError) StoreStopped() {}

// NotLeaderError means that this replica is not the leader and the command was not applied. Leader
// is the current leader, or 0 if unknown.
type NotLeaderError struct {
	Shard  uint32
	Leader uint64
}

func (e *NotLeaderError) Error() string {
	if e.Leader == 0 {
		return fmt.Sprintf("raftstore: shard %d: no leader known", e.Shard)
	}
	return fmt.Sprintf("raftstore: shard %d: led by %x", e.Shard, e.Leader)
}
