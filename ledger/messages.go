package ledger

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"slices"
)

// mail holds a shard's messages. All of them are in memory as well as in the checkpoint.
type mail struct {
	boxes map[string]*mailbox
	last  uint64 // highest message number assigned
	count int
	bytes int   // total envelope size
	next  int64 // lower bound on the next expiry; 0: no messages

	news    []string // recipients of new messages since the last TakeMailNews
	changed []uint64 // numbers of the messages changed since the last Freeze
}

// mailbox holds one recipient's messages, sorted by number.
type mailbox struct {
	list   []*Message
	unread int
}

func (b *mailbox) at(id string) int {
	return slices.IndexFunc(b.list, func(m *Message) bool { return m.ID == id })
}

func (b *mailbox) from(sender string, now int64) (n int) {
	for _, m := range b.list {
		if m.From == sender && !m.Read && m.EndMillis > now {
			n++
		}
	}
	return n
}

// waiting returns the number of unread messages. It excludes expired ones only if the mailbox would
// otherwise be full.
func (b *mailbox) waiting(now int64) (n int) {
	if b.unread < MaxMailbox {
		return b.unread
	}
	for _, m := range b.list {
		if !m.Read && m.EndMillis > now {
			n++
		}
	}
	return n
}

// TakeMailNews returns the recipients of new messages since the last call. It requires exclusive
// access.
func (t *Tasks) TakeMailNews() []string {
	if len(t.mail.news) == 0 {
		return nil
	}
	news := t.mail.news
	t.mail.news = nil
	return news
}

// MessagesEnd returns a lower bound on the next message expiry, or 0 if there are no messages. It
// also returns their approximate total size in bytes.
func (t *Tasks) MessagesEnd() (millis int64, size int) {
	return t.mail.next, t.mail.bytes + t.mail.count*messageFixed
}

// Messages calls fn for each of a recipient's unread messages, oldest first, until fn returns
// false.
func (t *Tasks) Messages(to string, fn func(*Message) bool) {
	if b := t.mail.boxes[to]; b != nil {
		for _, m := range b.list {
			if !m.Read && m.EndMillis > t.now && !fn(m) {
				return
			}
		}
	}
}

// MailboxRoom returns [MailboxFull] if the message would exceed a limit, and OK otherwise.
func (t *Tasks) MailboxRoom(c *MessageSend) Outcome {
	b := t.mail.boxes[c.To]
	switch {
	case b != nil && b.at(c.ID) >= 0:
		return Outcome{}
	case b != nil && b.waiting(t.now) >= MaxMailbox:
		return Outcome{Code: MailboxFull, Detail: fmt.Sprintf("the limit of %d unread messages is reached for %s", MaxMailbox, c.To)}
	case b != nil && b.unread >= MaxFromOne && b.from(c.From, t.now) >= MaxFromOne:
		return Outcome{Code: MailboxFull, Detail: fmt.Sprintf("the limit of %d unread messages from %s is reached for %s", MaxFromOne, c.From, c.To)}
	case t.mail.count >= maxShardMessages || t.mail.bytes+len(c.Envelope) > maxShardMail:
		return Outcome{Code: MailboxFull, Detail: fmt.Sprintf("shard %d is full: it holds %d messages", t.shard, t.mail.count)}
	}
	return Outcome{}
}

func (t *Tasks) messageSend(c *MessageSend) Outcome {
	if detail := c.validate(); detail != "" {
		return Outcome{Code: Invalid, Detail: detail}
	}
	if o := t.MailboxRoom(c); o.Code != OK {
		return o
	}
	m := &Message{ID: c.ID, To: c.To, From: c.From, Task: c.Task, Envelope: c.Envelope, Number: t.mail.last + 1, SentMillis: t.now, EndMillis: t.now + c.Millis}
	if b := t.mail.boxes[c.To]; b != nil {
		if i := b.at(c.ID); i >= 0 {
			if old := b.list[i]; old.From == m.From && (old.Read || bytes.Equal(old.Envelope, m.Envelope)) {
				return Outcome{Replayed: true}
			}
			return Outcome{Code: Exists, Detail: fmt.Sprintf("%s already has a different message with the ID %s", c.To, c.ID)}
		}
	}
	t.mail.last++
	t.mail.enter(m)
	t.mail.news = append(t.mail.news, m.To)
	t.noteMessage(m, VerbMessage)
	return Outcome{}
}

func (s *mail) enter(m *Message) {
	if s.boxes == nil {
		s.boxes = map[string]*mailbox{}
	}
	b := s.boxes[m.To]
	if b == nil {
		b = new(mailbox)
		s.boxes[m.To] = b
	}
	b.list = append(b.list, m)
	if !m.Read {
		b.unread++
	}
	s.count++
	s.bytes += len(m.Envelope)
	s.soon(m.EndMillis)
}

func (s *mail) soon(end int64) {
	if s.next == 0 || end < s.next {
		s.next = end
	}
}

func (t *Tasks) noteMessage(m *Message, verb string) {
	t.mail.changed = append(t.mail.changed, m.Number)
	t.changes = mix(mix(t.changes, m.Number), uint64(m.EndMillis))
	t.rec = Record{Verb: verb, Index: t.index, TimeMillis: t.now, Agent: m.From, Parent: m.Task, Detail: cut("to "+m.To+": "+m.ID, maxDetailBytes)}
	switch verb {
	case VerbMessage:
		t.rec.RequestDigest = digest(m.Envelope)
	case VerbMessageRead:
		t.rec.Actor = m.To
	}
	t.journal.write(&t.rec)
}

func (t *Tasks) messageRead(c *MessageRead) Outcome {
	if len(c.To) > maxNameBytes || len(c.IDs) > MaxEnded {
		return Outcome{Code: Invalid, Detail: fmt.Sprintf("more than %d messages, or a name is too long", MaxEnded)}
	}
	o, b := Outcome{Replayed: true}, t.mail.boxes[c.To]
	if b == nil {
		return o
	}
	for _, id := range c.IDs {
		i := b.at(id)
		if i < 0 || b.list[i].Read {
			continue
		}
		m := *b.list[i] // copy: readers may hold the old message
		t.mail.bytes -= len(m.Envelope)
		m.Envelope, m.Read, m.EndMillis = nil, true, min(m.EndMillis, t.now+messageDedupMillis)
		b.list[i] = &m
		b.unread--
		t.mail.soon(m.EndMillis)
		t.noteMessage(&m, VerbMessageRead)
		o.Replayed = false
	}
	return o
}

func (t *Tasks) messagesDue() Outcome {
	var over []*Message
	next := int64(math.MaxInt64)
	for _, b := range t.mail.boxes {
		for _, m := range b.list {
			if m.EndMillis <= t.now {
				over = append(over, m)
			} else {
				next = min(next, m.EndMillis)
			}
		}
	}
	if len(over) == 0 {
		t.mail.setNext(next)
		return Outcome{Code: NotDue}
	}
	slices.SortFunc(over, func(a, b *Message) int { return cmp.Compare(a.Number, b.Number) })
	if len(over) > MaxEnded {
		next, over = t.now, over[:MaxEnded]
	}
	for _, m := range over {
		t.mail.drop(m)
		if m.Read {
			t.mail.changed = append(t.mail.changed, m.Number)
			t.changes = mix(t.changes, m.Number)
		} else {
			t.noteMessage(m, VerbMessageEnd)
		}
	}
	t.mail.setNext(next)
	return Outcome{}
}

func (s *mail) setNext(next int64) {
	if s.next = next; s.count == 0 {
		s.next = 0
	}
}

func (s *mail) drop(m *Message) {
	b := s.boxes[m.To]
	b.list = slices.DeleteFunc(b.list, func(x *Message) bool { return x.Number == m.Number })
	if !m.Read {
		b.unread--
	}
	if len(b.list) == 0 {
		delete(s.boxes, m.To)
	}
	s.count--
	s.bytes -= len(m.Envelope)
}

// freezeMail encodes the rows that changed.
func (t *Tasks) freezeMail() {
	s := &t.mail
	if len(s.changed) == 0 {
		return
	}
	slices.Sort(s.changed)
	s.changed = slices.Compact(s.changed)
	there := make(map[uint64]*Message, len(s.changed))
	for _, b := range s.boxes {
		for _, m := range b.list {
			if _, ok := slices.BinarySearch(s.changed, m.Number); ok {
				there[m.Number] = m
			}
		}
	}
	for _, number := range s.changed {
		name := seqRowName(number)
		key := appendRowKey(nil, prefixMessage, &name)
		if m := there[number]; m != nil {
			t.rows.puts = append(t.rows.puts, KV{key, m.appendRow(nil)})
		} else {
			t.rows.deletes = append(t.rows.deletes, key)
		}
	}
	t.rows.puts = append(t.rows.puts, KV{appendRowKey(nil, prefixMessage, new([16]byte)), appendUint(nil, s.last)})
	s.changed = s.changed[:0]
}

func (t *Tasks) restoreMessage(name [16]byte, r *reader) {
	if name == ([16]byte{}) {
		t.mail.last = r.uint()
		return
	}
	m := new(Message)
	if m.read(r); seqRowName(m.Number) != name || m.Number > t.mail.last {
		r.fail("not a message of this shard")
	}
	if r.err == nil {
		t.mail.enter(m)
	}
}

// digest adds the messages to the shard's digest.
func (s *mail) digest(h uint64) uint64 {
	if s.last == 0 {
		return h
	}
	var sum uint64
	for _, b := range s.boxes { // a sum, because map order is not deterministic
		for _, m := range b.list {
			sum += mix(hashBytes(m.Number, m.Envelope), uint64(m.EndMillis))
		}
	}
	return mix(mix(h, s.last), sum)
}
