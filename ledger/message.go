package ledger

// Message is a message to an agent or a person, stored until it is read or expires. It lives in the
// recipient's task shard, which orders concurrent senders. A recipient has a separate inbox, with its
// own IDs and limits, in each fleet.
type Message struct {
	ID         string // chosen by the sender; deduplicates resends
	To         string
	From       string
	Task       TaskID // related task; zero: none
	Envelope   []byte // JSON as sent; shared, read-only; nil once read
	Number     uint64 // sequence number within the shard
	SentMillis int64
	EndMillis  int64  // expiry time, whether read or not
	Read       bool   // already read; kept only for deduplication
	Fleet      string // empty if it was sent before Format3
}

// Since Format3. A message command that names a fleet has its own kind, and ends with the fleet.
const (
	kindMessageSendInFleet kind = 211
	kindMessageReadInFleet kind = 212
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
	Task     TaskID
	Envelope []byte
	Millis   int64  // time to live
	Fleet    string // requires Format3
}

func (c *MessageSend) kind() kind {
	if c.Fleet != "" {
		return kindMessageSendInFleet
	}
	return kindMessageSend
}

func appendOptionalFleet(dst []byte, fleet string) []byte {
	if fleet == "" {
		return dst
	}
	return appendString(dst, fleet)
}

// readOptionalFleet reads the fleet that ends a command of kind k. Other kinds have none.
func readOptionalFleet(r *reader, k kind) (fleet string) {
	if r.err == nil && kind(r.b[1]) == k {
		if fleet = r.string(); r.err == nil && fleet == "" {
			r.fail("the fleet is empty")
		}
	}
	return fleet
}

// Append implements Command.
func (c *MessageSend) Append(dst []byte) []byte {
	dst = appendString(appendString(appendString(appendHead(dst, c.kind()), c.ID), c.To), c.From)
	return appendOptionalFleet(appendInt(appendBytes(append(dst, c.Task[:]...), c.Envelope), c.Millis), c.Fleet)
}

func (c *MessageSend) read(r *reader) {
	c.ID, c.To, c.From = r.text(), r.string(), r.string()
	r.fixed(c.Task[:])
	c.Envelope, c.Millis, c.Fleet = r.bytes(), r.int(), readOptionalFleet(r, kindMessageSendInFleet)
}

// MessageRead marks messages as read and deletes their content.
type MessageRead struct {
	To    string
	IDs   []string // at most 1,024
	Fleet string   // must equal [Message.Fleet]
}

func (c *MessageRead) kind() kind {
	if c.Fleet != "" {
		return kindMessageReadInFleet
	}
	return kindMessageRead
}

// Append implements Command.
func (c *MessageRead) Append(dst []byte) []byte {
	return appendOptionalFleet(appendStrings(appendString(appendHead(dst, c.kind()), c.To), c.IDs), c.Fleet)
}

func (c *MessageRead) read(r *reader) {
	c.To, c.IDs, c.Fleet = r.string(), readStrings(r), readOptionalFleet(r, kindMessageReadInFleet)
}

// MessagesDue deletes up to 1,024 expired messages. The shard leader proposes it.
type MessagesDue struct{}

func (*MessagesDue) kind() kind { return kindMessagesDue }

// Append implements Command.
func (*MessagesDue) Append(dst []byte) []byte { return appendHead(dst, kindMessagesDue) }

func (*MessagesDue) read(*reader) {}

func (c *MessageSend) validate() string {
	switch {
	case c.ID == "" || c.To == "" || c.From == "":
		return "a message needs an ID, a receiver and a sender"
	case max(len(c.ID), len(c.To), len(c.From), len(c.Fleet)) > maxNameBytes:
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
	version := uint8(rowVersion)
	if m.Fleet != "" {
		version = messageRowInFleet
	}
	dst = appendString(appendString(appendString(append(dst, version), m.ID), m.To), m.From)
	dst = appendUint(appendBytes(append(dst, m.Task[:]...), m.Envelope), m.Number)
	return appendOptionalFleet(appendBool(appendInt(appendInt(dst, m.SentMillis), m.EndMillis), m.Read), m.Fleet)
}

func (m *Message) read(r *reader) {
	v := r.u8()
	if r.err == nil && v != rowVersion && v != messageRowInFleet {
		r.fail("unsupported message version")
	}
	m.ID, m.To, m.From = r.text(), r.string(), r.string()
	r.fixed(m.Task[:])
	m.Envelope, m.Number = r.bytes(), r.uint()
	m.SentMillis, m.EndMillis, m.Read = r.int(), r.int(), r.bool()
	if v == messageRowInFleet {
		m.Fleet = r.string()
	}
}
