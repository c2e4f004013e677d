package ledger

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
)

// TaskID is a task's permanent identifier. Its big-endian fields are the shard (16 bits), the
// creation time in Unix milliseconds (48 bits) and a random number (64 bits, consecutive within a
// batch). IDs therefore sort by shard and then by creation time, and any node can route a request
// from the ID alone.
type TaskID [16]byte

const (
	taskIDPrefix   = 't'
	taskIDTextSize = 1 + 26 // 128 bits in base 32
)

// idDigits is the lower-case base32hex alphabet. idValues is its inverse.
const idDigits = "0123456789abcdefghijklmnopqrstuv"

const notADigit = 0xff

var idValues = func() (v [256]uint8) {
	for i := range v {
		v[i] = notADigit
	}
	for i := range len(idDigits) {
		v[idDigits[i]] = uint8(i)
	}
	return v
}()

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
	t := id.text()
	return string(t[:])
}

// text encodes the ID at five bits per character. The last character has two padding bits.
func (id *TaskID) text() (t [taskIDTextSize]byte) {
	hi, lo := binary.BigEndian.Uint64(id[:8]), binary.BigEndian.Uint64(id[8:])
	t[0] = taskIDPrefix
	for i := 1; i < 13; i++ {
		t[i] = idDigits[hi>>59]
		hi <<= 5
	}
	t[13] = idDigits[hi>>59|lo>>63] // four bits from hi, one from lo
	lo <<= 1
	for i := 14; i < taskIDTextSize; i++ {
		t[i] = idDigits[lo>>59]
		lo <<= 5
	}
	return t
}

// ParseTaskID parses the exact form that String returns.
func ParseTaskID(s string) (TaskID, error) {
	id, ok := parseID(s)
	if !ok {
		return TaskID{}, fmt.Errorf("ledger: %q: %w", s, ErrBadTaskID)
	}
	return id, nil
}

func parseID[T string | []byte](s T) (id TaskID, ok bool) {
	if len(s) != taskIDTextSize || s[0] != taskIDPrefix {
		return id, false
	}
	var hi, lo uint64
	seen := uint8(0) // OR of all digit values; above 31 if any is invalid
	for i := 1; i < 13; i++ {
		v := idValues[s[i]]
		seen |= v
		hi = hi<<5 | uint64(v&31)
	}
	v := idValues[s[13]]
	seen |= v
	hi, lo = hi<<4|uint64(v&31)>>1, uint64(v&1)
	for i := 14; i < taskIDTextSize-1; i++ {
		v := idValues[s[i]]
		seen |= v
		lo = lo<<5 | uint64(v&31)
	}
	v = idValues[s[taskIDTextSize-1]]
	seen |= v
	if seen > 31 || v&3 != 0 {
		return id, false
	}
	binary.BigEndian.PutUint64(id[:8], hi)
	binary.BigEndian.PutUint64(id[8:], lo<<3|uint64(v>>2))
	return id, true
}

// KeyShard returns the shard of an idempotency key that is itself a task ID. Requests with such a
// key must go to that shard. It returns false for other keys.
func KeyShard(key string) (uint32, bool) {
	id, ok := parseID(key)
	return id.Shard(), ok
}

func idInKey(key []byte) (TaskID, bool) { return parseID(key) }

// MarshalText implements encoding.TextMarshaler.
func (id TaskID) MarshalText() ([]byte, error) {
	t := id.text()
	return t[:], nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (id *TaskID) UnmarshalText(b []byte) (err error) {
	*id, err = ParseTaskID(string(b))
	return err
}
