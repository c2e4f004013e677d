package task

import (
	"crypto/sha256"
	"encoding/hex"

	"github.com/quorate/quorate/ledger/internal/wire"
)

// Limits of a key. They are part of format 5.
const (
	MaxKeyMessages     = 256      // unread messages
	MaxKeyMailboxBytes = 16 << 20 // their size, with their tasks
	MaxQueuedRuns      = 1024     // retried runs behind the open one
)

// KeyRef names a key.
type KeyRef struct{ Fleet, Capability, Key string }

// KeyHash identifies a key within a shard.
type KeyHash = [16]byte

// RoutingKey returns the idempotency key whose path of owners the key follows. [Tasks.PassesOn] does not apply to it.
func (k KeyRef) RoutingKey() string { return "\x01" + k.Capability + "\x01" + k.Key }

// Hash returns the key's hash, which is that of [shard.MovableKey].
func (k KeyRef) Hash() KeyHash { return wire.KeyHash([]byte(k.Fleet), []byte(k.RoutingKey())) }

func (k KeyRef) append(dst []byte) []byte {
	return wire.AppendString(wire.AppendString(wire.AppendString(dst, k.Fleet), k.Capability), k.Key)
}

func readKeyRef(r *wire.Reader) KeyRef { return KeyRef{r.Str(), r.Str(), r.Text()} }

// KeyMessageID identifies a message within its key.
type KeyMessageID [12]byte

func (id KeyMessageID) String() string { return hex.EncodeToString(id[:]) }

// ParseKeyMessageID parses the form that String returns.
func ParseKeyMessageID(s string) (id KeyMessageID, ok bool) {
	b, err := hex.DecodeString(s)
	copy(id[:], b)
	return id, err == nil && len(b) == len(id)
}

// KeySend appends a message to a key's mailbox, and starts a run if none is open. The outcome's Detail is the
// [KeyMessageID], and its ID is the run that owns the message, or else the open one. Rejections include [shard.MailboxFull],
// [shard.KeyReused] and [shard.Moved].
//
//codec:text Name IdempotencyKey
type KeySend struct {
	KeyRef
	Name           string
	Value          []byte // JSON
	IdempotencyKey string // required
	By             string
	StateTTLMillis int64 // how long the state outlives the last run; 0: forever. The latest message decides.

	// Task is the encoded Submit or Declare of the run that the message may start. The ledger replaces its input,
	// its request hash and the shard in its ID.
	Task []byte
	// OwnRun keeps the message, and those behind it, from a run that it has not started. Approvers imply it.
	OwnRun bool
}

// MessageID returns the ID of the message.
func (c *KeySend) MessageID() KeyMessageID {
	sum := sha256.Sum256([]byte(c.IdempotencyKey))
	return KeyMessageID(sum[:])
}

// KeyDelete deletes a key's state and values. The outcome is [shard.BadState] while the key has an open run, and Replayed
// if there was nothing to delete. It may be [shard.Moved].
type KeyDelete struct {
	KeyRef
	By string
	// Erase also has the key's text purged from the disk. Its runs hold copies; see [Tasks.KeyRuns].
	Erase bool
	// AsOf, unless it is 0, is a [KeyInfo].Revision. A key that has changed since is not deleted.
	AsOf uint64
}

// KeysDue deletes the states whose lifetime has ended, and resumes the keys that a repair has left without a run.
// See [Tasks.DueKeys].
type KeysDue struct{ Keys []KeyHash }
