package ledger

// Message is a message to an agent or a person, stored until it is read or expires. It lives in the
// recipient's task shard, which orders concurrent senders.
type Message struct {
	ID         string // chosen by the sender; deduplicates resends
	To         string
	From       string
	Task       TaskID // related task; zero: none
	Envelope   []byte // JSON as sent; shared, read-only; nil once read
	Number     uint64 // sequence number within the shard
	SentMillis int64
	EndMillis  int64 // expiry time, whether read or not
	Read       bool  // already read; kept only for deduplication
}

// Message limits.
const (
	MaxMessageBytes    = 8 << 10  // per envelope
	MaxMailbox         = 256      // unread messages per recipient
	MaxFromOne         = 64       // unread messages per recipient from one sender
	maxShardMessages   = 1 << 14  // per shard, including read messages
	maxShardMail       = 16 << 20 // envelope bytes per shard
	maxMessageMillis   = 30 * 24 * 3600 * 1000
	messageDedupMillis = 60 * 1000 // how long a read message is kept for deduplication
	messageFixed       = 256       // approximate bytes per message, excluding the envelope
)

// MessageSend adds a message to the recipient's mailbox.
type MessageSend struct {
	ID       string
	To       string
	From     string
	Task     TaskID
	Envelope []byte
	Millis   int64 // time to live
}

func (*MessageSend) kind() kind { return kindMessageSend }

// Append implements Command.
func (c *MessageSend) Append(dst []byte) []byte {
	dst = appendString(appendString(appendString(appendHead(dst, kindMessageSend), c.ID), c.To), c.From)
	return appendInt(appendBytes(append(dst, c.Task[:]...), c.Envelope), c.Millis)
}

func (c *MessageSend) read(r *reader) {
	c.ID, c.To, c.From = r.text(), r.string(), r.string()
	r.fixed(c.Task[:])
	c.Envelope, c.Millis = r.bytes(), r.int()
}

// MessageRead marks messages as read and deletes their content.
type MessageRead struct {
	To  string
	IDs []string // at most 1,024
}

func (*MessageRead) kind() kind { return kindMessageRead }

// Append implements Command.
func (c *MessageRead) Append(dst []byte) []byte {
	return appendStrings(appendString(appendHead(dst, kindMessageRead), c.To), c.IDs)
}

func (c *MessageRead) read(r *reader) { c.To, c.IDs = r.string(), readStrings(r) }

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
	case max(len(c.ID), len(c.To), len(c.From)) > maxNameBytes:
		return "a name is too long"
	case len(c.Envelope) == 0 || len(c.Envelope) > MaxMessageBytes:
		return "the message is empty or too large"
	case c.Millis <= 0 || c.Millis > maxMessageMillis:
		return "the duration is not positive or exceeds the limit"
	}
	return ""
}

// appendRow writes version, ID, to, from, task 16 bytes, envelope, number, sent at, end, read.
func (m *Message) appendRow(dst []byte) []byte {
	dst = appendString(appendString(appendString(append(dst, rowVersion), m.ID), m.To), m.From)
	dst = appendUint(appendBytes(append(dst, m.Task[:]...), m.Envelope), m.Number)
	return appendBool(appendInt(appendInt(dst, m.SentMillis), m.EndMillis), m.Read)
}

func (m *Message) read(r *reader) {
	if v := r.u8(); r.err == nil && v != rowVersion {
		r.fail("unsupported message version")
	}
	m.ID, m.To, m.From = r.text(), r.string(), r.string()
	r.fixed(m.Task[:])
	m.Envelope, m.Number = r.bytes(), r.uint()
	m.SentMillis, m.EndMillis, m.Read = r.int(), r.int(), r.bool()
}
