package shard

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/quorate/quorate/ledger/internal/wire"
)

// TaskID is a task's permanent identifier. Its big-endian fields are the shard (16 bits), the
// creation time in Unix milliseconds (48 bits) and a random number (64 bits, consecutive within a
// batch). IDs therefore sort by shard and then by creation time, and any node can route a request
// from the ID alone.
type TaskID [16]byte

// ErrBadTaskID is wrapped by errors from ParseTaskID.
var ErrBadTaskID = errors.New("not a task ID")

// NewTaskID builds an ID from its parts. It keeps only the low 16 bits of shard and the low 48 bits
// of nowMillis.
func NewTaskID(shard uint32, nowMillis int64, random uint64) (id TaskID) {
	binary.BigEndian.PutUint64(id[:8], uint64(shard)<<48|uint64(nowMillis)&(1<<48-1))
	binary.BigEndian.PutUint64(id[8:], random)
	return id
}

// Shard returns the shard that owns the task.
func (id TaskID) Shard() uint32 { return uint32(binary.BigEndian.Uint16(id[:])) }

// Millis returns the proposer's wall-clock time when it created the ID. It is only a hint.
func (id TaskID) Millis() int64 { return int64(binary.BigEndian.Uint64(id[:]) & (1<<48 - 1)) }

// IsZero reports whether id is the zero value.
func (id TaskID) IsZero() bool { return id == TaskID{} }

// Compare orders IDs bytewise.
func (id TaskID) Compare(other TaskID) int {
	a, b := binary.BigEndian.Uint64(id[:8]), binary.BigEndian.Uint64(other[:8])
	if a == b {
		a, b = binary.BigEndian.Uint64(id[8:]), binary.BigEndian.Uint64(other[8:])
	}
	return cmp.Compare(a, b)
}

// String returns "t" followed by 26 lower-case base32hex characters.
func (id TaskID) String() string {
	t := wire.IDText(id)
	return string(t[:])
}

// ParseTaskID parses the exact form that String returns.
func ParseTaskID(s string) (TaskID, error) {
	id, ok := wire.ParseID(s)
	if !ok {
		return TaskID{}, fmt.Errorf("ledger: %q: %w", s, ErrBadTaskID)
	}
	return id, nil
}

// KeyShard returns the shard of an idempotency key that is itself a task ID. Requests with such a
// key must go to that shard. It returns false for other keys.
func KeyShard(key string) (uint32, bool) {
	id, ok := wire.ParseID(key)
	return TaskID(id).Shard(), ok
}

// MarshalText implements encoding.TextMarshaler.
func (id TaskID) MarshalText() ([]byte, error) {
	t := wire.IDText(id)
	return t[:], nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (id *TaskID) UnmarshalText(b []byte) (err error) {
	*id, err = ParseTaskID(string(b))
	return err
}
