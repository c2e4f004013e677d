package task

import (
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Message is a message to an agent or a person, stored until it is read or expires. It lives in the
// recipient's task shard, which orders concurrent senders. A recipient has a separate inbox, with its
// own IDs and limits, in each fleet.
type Message struct {
	ID         string // chosen by the sender; deduplicates resends
	To         string
	From       string
	Task       shard.TaskID // related task; zero: none
	Envelope   []byte       // JSON as sent; shared, read-only; nil once read
	Number     uint64       // sequence number within the shard
	SentMillis int64
	EndMillis  int64  // expiry time, whether read or not
	Read       bool   // already read; kept only for deduplication
	Fleet      string // empty if it was sent before Format3
}

const (
	kindMessageSend wire.Kind = 162
	kindMessageRead wire.Kind = 163
)

// Since Format3. A message command that names a fleet has its own kind, and ends with the fleet.
const (
	kindMessageSendInFleet wire.Kind = 211
	kindMessageReadInFleet wire.Kind = 212
)

// messageRowInFleet is the version of a message row that ends with the fleet.
const messageRowInFleet = 2

// Message limits.
const (
	MaxMessageBytes    = 8 << 10  // per envelope
	MaxMailbox         = 256      // unread messages per recipient and fleet
	MaxFromOne         = 64       // unread messages per recipient from one sender
	maxShardMessages   = 1 << 14  // per shard, including read messages
	maxShardMail       = 16 << 20 // envelope bytes per shard
	maxMessageMillis   = 30 * 24 * 3600 * 1000
	messageDedupMillis = 60 * 1000 // how long a read message is kept for deduplication
	messageFixed       = 256       // approximate bytes per message, excluding the envelope

	// A full shard still accepts the messages of a fleet that uses less than 1/smallFleetPart of its
	// limits, until it exceeds them by 1/spareMailPart. One fleet therefore cannot block the others.
	smallFleetPart = 64
	spareMailPart  = 4
)

// MessageSend adds a message to the recipient's mailbox.
type MessageSend struct {
	ID       string
	To       string
	From     string
	Task     shard.TaskID
	Envelope []byte
	Millis   int64  // time to live
	Fleet    string // requires Format3
}

func (c *MessageSend) CommandKind() wire.Kind {
	if c.Fleet != "" {
		return kindMessageSendInFleet
	}
	return kindMessageSend
}

func appendOptionalFleet(dst []byte, fleet string) []byte {
	if fleet == "" {
		return dst
	}
	return wire.AppendString(dst, fleet)
}

// readOptionalFleet reads the fleet that ends a command of kind k. Other kinds have none.
func readOptionalFleet(r *wire.Reader, k wire.Kind) (fleet string) {
	if r.Err == nil && wire.Kind(r.Data[1]) == k {
		if fleet = r.Str(); r.Err == nil && fleet == "" {
			r.Fail("the fleet is empty")
		}
	}
	return fleet
}

// Append implements Command.
func (c *MessageSend) Append(dst []byte) []byte {
	dst = wire.AppendString(wire.AppendString(wire.AppendString(wire.AppendHead(dst, c.CommandKind()), c.ID), c.To), c.From)
	return appendOptionalFleet(wire.AppendInt(wire.AppendBytes(append(dst, c.Task[:]...), c.Envelope), c.Millis), c.Fleet)
}

func (c *MessageSend) read(r *wire.Reader) {
	c.ID, c.To, c.From = r.Text(), r.Str(), r.Str()
	r.Fixed(c.Task[:])
	c.Envelope, c.Millis, c.Fleet = r.Bytes(), r.Int(), readOptionalFleet(r, kindMessageSendInFleet)
}

// MessageRead marks messages as read and deletes their content.
type MessageRead struct {
	To    string
	IDs   []string // at most 1,024
	Fleet string   // must equal [Message.Fleet]
}

func (c *MessageRead) CommandKind() wire.Kind {
	if c.Fleet != "" {
		return kindMessageReadInFleet
	}
	return kindMessageRead
}

// Append implements Command.
func (c *MessageRead) Append(dst []byte) []byte {
	return appendOptionalFleet(wire.AppendStrings(wire.AppendString(wire.AppendHead(dst, c.CommandKind()), c.To), c.IDs), c.Fleet)
}

func (c *MessageRead) read(r *wire.Reader) {
	c.To, c.IDs, c.Fleet = r.Str(), wire.ReadStrings(r), readOptionalFleet(r, kindMessageReadInFleet)
}

// MessagesDue deletes up to 1,024 expired messages. The shard leader proposes it.
type MessagesDue struct{}

func (c *MessageSend) validate() string {
	switch {
	case c.ID == "" || c.To == "" || c.From == "":
		return "a message needs an ID, a receiver and a sender"
	case max(len(c.ID), len(c.To), len(c.From), len(c.Fleet)) > wire.MaxNameBytes:
		return "a name is too long"
	case len(c.Envelope) == 0 || len(c.Envelope) > MaxMessageBytes:
		return "the message is empty or too large"
	case c.Millis <= 0 || c.Millis > maxMessageMillis:
		return "the duration is not positive or exceeds the limit"
	}
	return ""
}

// appendRow writes version, ID, to, from, task 16 bytes, envelope, number, sent at, end, read
// and, in version messageRowInFleet, the fleet.
func (m *Message) appendRow(dst []byte) []byte {
	version := uint8(wire.RowVersion)
	if m.Fleet != "" {
		version = messageRowInFleet
	}
	dst = wire.AppendString(wire.AppendString(wire.AppendString(append(dst, version), m.ID), m.To), m.From)
	dst = wire.AppendUint(wire.AppendBytes(append(dst, m.Task[:]...), m.Envelope), m.Number)
	return appendOptionalFleet(wire.AppendBool(wire.AppendInt(wire.AppendInt(dst, m.SentMillis), m.EndMillis), m.Read), m.Fleet)
}

func (m *Message) read(r *wire.Reader) {
	v := r.U8()
	if r.Err == nil && v != wire.RowVersion && v != messageRowInFleet {
		r.Fail("unsupported message version")
	}
	m.ID, m.To, m.From = r.Text(), r.Str(), r.Str()
	r.Fixed(m.Task[:])
	m.Envelope, m.Number = r.Bytes(), r.Uint()
	m.SentMillis, m.EndMillis, m.Read = r.Int(), r.Int(), r.Bool()
	if v == messageRowInFleet {
		m.Fleet = r.Str()
	}
}
