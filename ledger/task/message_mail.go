package task

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// mail is the component that applies the commands on messages to agents and people.
//
// It owns a shard's mailboxes, the numbers of their messages and each fleet's share of the limits. All messages are in
// memory as well as in the checkpoint.
//
// It needs only the [applyContext]. It knows a message's task by its ID, and never reads that task.
type mail struct {
	*applyContext

	boxes map[string]*mailbox
	last  uint64 // highest message number assigned
	count int
	bytes int   // total envelope size
	next  int64 // lower bound on the next expiry; 0: no messages

	fleets map[string]mailUsage

	news    []string // recipients of new messages since the last TakeMailNews
	changed []uint64 // numbers of the messages changed since the last Freeze
}

// mailUsage is a fleet's part of a shard's messages.
type mailUsage struct{ count, bytes int }

// use adds to the number and size of a fleet's messages.
func (s *mail) use(fleet string, count, bytes int) {
	s.count, s.bytes = s.count+count, s.bytes+bytes
	u := s.fleets[fleet]
	if u.count, u.bytes = u.count+count, u.bytes+bytes; u.count == 0 {
		delete(s.fleets, fleet)
	} else {
		s.fleets[fleet] = u
	}
}

// full reports whether the shard has no room for a fleet's message of the given size.
func (s *mail) full(fleet string, size int) bool {
	count, bytes := maxShardMessages, maxShardMail
	if u := s.fleets[fleet]; fleet != "" && u.count < count/smallFleetPart && u.bytes+size <= bytes/smallFleetPart {
		count, bytes = count+count/spareMailPart, bytes+bytes/spareMailPart
	}
	return s.count >= count || s.bytes+size > bytes
}

// mailbox holds one recipient's messages of all fleets, sorted by number.
type mailbox struct {
	list   []*Message
	unread int
}

func (b *mailbox) at(fleet, id string) int {
	return slices.IndexFunc(b.list, func(m *Message) bool { return m.ID == id && m.Fleet == fleet })
}

func (b *mailbox) from(fleet, sender string, now int64) (n int) {
	for _, m := range b.list {
		if m.From == sender && m.Fleet == fleet && !m.Read && m.EndMillis > now {
			n++
		}
	}
	return n
}

// waiting returns an upper bound on a fleet's unread messages, which is exact if it reaches the limit.
func (b *mailbox) waiting(fleet string, now int64) (n int) {
	if b.unread < MaxMailbox {
		return b.unread
	}
	for _, m := range b.list {
		if m.Fleet == fleet && !m.Read && m.EndMillis > now {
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

// Messages calls fn for each of a recipient's unread messages in all fleets, oldest first, until
// fn returns false.
func (t *Tasks) Messages(to string, fn func(*Message) bool) {
	if b := t.mail.boxes[to]; b != nil {
		for _, m := range b.list {
			if !m.Read && m.EndMillis > t.now && !fn(m) {
				return
			}
		}
	}
}

// MessagesByPrefix returns the unread messages of all recipients whose names start with prefix, oldest first.
func (t *Tasks) MessagesByPrefix(prefix string) (list []*Message) {
	for to, b := range t.mail.boxes {
		if strings.HasPrefix(to, prefix) {
			list = append(list, b.list...)
		}
	}
	slices.SortFunc(list, func(a, b *Message) int { return cmp.Compare(a.Number, b.Number) })
	return slices.DeleteFunc(list, func(m *Message) bool { return m.Read })
}

// MailboxRoom returns [shard.MailboxFull] if the message would exceed a limit, and OK otherwise.
func (t *Tasks) MailboxRoom(c *MessageSend) shard.Outcome { return t.mail.room(c) }

func (s *mail) room(c *MessageSend) shard.Outcome {
	b := s.boxes[c.To]
	switch {
	case b != nil && b.at(c.Fleet, c.ID) >= 0:
		return shard.Outcome{}
	case b != nil && b.waiting(c.Fleet, s.now) >= MaxMailbox:
		return shard.Outcome{Code: shard.MailboxFull, Detail: fmt.Sprintf("the limit of %d unread messages is reached for %s", MaxMailbox, c.To)}
	case b != nil && b.unread >= MaxFromOne && b.from(c.Fleet, c.From, s.now) >= MaxFromOne:
		return shard.Outcome{Code: shard.MailboxFull, Detail: fmt.Sprintf("the limit of %d unread messages from %s is reached for %s", MaxFromOne, c.From, c.To)}
	case s.full(c.Fleet, len(c.Envelope)):
		return shard.Outcome{Code: shard.MailboxFull, Detail: fmt.Sprintf("shard %d is full: it holds %d messages", s.shard, s.count)}
	}
	return shard.Outcome{}
}

func (s *mail) send(c *MessageSend) shard.Outcome {
	if detail := c.validate(); detail != "" {
		return shard.Outcome{Code: shard.Invalid, Detail: detail}
	}
	if o := s.room(c); o.Code != shard.OK {
		return o
	}
	m := &Message{ID: c.ID, To: c.To, From: c.From, Task: c.Task, Envelope: c.Envelope, Number: s.last + 1, SentMillis: s.now, EndMillis: s.now + c.Millis, Fleet: c.Fleet}
	if b := s.boxes[c.To]; b != nil {
		if i := b.at("", c.ID); i >= 0 && c.Fleet != "" && b.list[i].From == c.From {
			return shard.Outcome{Replayed: true} // first sent before the upgrade to Format3
		}
		if i := b.at(c.Fleet, c.ID); i >= 0 {
			if old := b.list[i]; old.From == m.From && (old.Read || bytes.Equal(old.Envelope, m.Envelope)) {
				return shard.Outcome{Replayed: true}
			}
			return shard.Outcome{Code: shard.Exists, Detail: fmt.Sprintf("%s already has a different message with the ID %s", c.To, c.ID)}
		}
	}
	s.last++
	s.enter(m)
	s.news = append(s.news, m.To)
	s.record(m, shard.VerbMessage)
	return shard.Outcome{}
}

func (s *mail) enter(m *Message) {
	if s.boxes == nil {
		s.boxes, s.fleets = map[string]*mailbox{}, map[string]mailUsage{}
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
	s.use(m.Fleet, 1, len(m.Envelope))
	s.soon(m.EndMillis)
}

func (s *mail) soon(end int64) {
	if s.next == 0 || end < s.next {
		s.next = end
	}
}

func (s *mail) record(m *Message, verb string) {
	s.changed = append(s.changed, m.Number)
	s.changes = wire.Mix(wire.Mix(s.changes, m.Number), uint64(m.EndMillis))
	s.rec = shard.Record{Verb: verb, Index: s.index, TimeMillis: s.now, Fleet: m.Fleet, Agent: m.From, Parent: m.Task, Detail: wire.Cut("to "+m.To+": "+m.ID, wire.MaxDetailBytes)}
	switch verb {
	case shard.VerbMessage:
		s.rec.RequestDigest = wire.Digest(m.Envelope)
	case shard.VerbMessageRead:
		s.rec.Actor = m.To
	}
	s.journal.Write(&s.rec)
}

func (s *mail) markRead(c *MessageRead) shard.Outcome {
	if len(c.To) > wire.MaxNameBytes || len(c.IDs) > MaxEnded {
		return shard.Outcome{Code: shard.Invalid, Detail: fmt.Sprintf("more than %d messages, or a name is too long", MaxEnded)}
	}
	o, b := shard.Outcome{Replayed: true}, s.boxes[c.To]
	if b == nil {
		return o
	}
	for _, id := range c.IDs {
		i := b.at(c.Fleet, id)
		if i < 0 || b.list[i].Read {
			continue
		}
		m := *b.list[i] // copy: readers may hold the old message
		s.use(m.Fleet, 0, -len(m.Envelope))
		m.Envelope, m.Read, m.EndMillis = nil, true, min(m.EndMillis, s.now+messageDedupMillis)
		b.list[i] = &m
		b.unread--
		s.soon(m.EndMillis)
		s.record(&m, shard.VerbMessageRead)
		o.Replayed = false
	}
	return o
}

func (s *mail) expire() shard.Outcome {
	var over []*Message
	next := int64(math.MaxInt64)
	for _, b := range s.boxes {
		for _, m := range b.list {
			if m.EndMillis <= s.now {
				over = append(over, m)
			} else {
				next = min(next, m.EndMillis)
			}
		}
	}
	if len(over) == 0 {
		s.setNext(next)
		return shard.Outcome{Code: shard.NotDue}
	}
	slices.SortFunc(over, func(a, b *Message) int { return cmp.Compare(a.Number, b.Number) })
	if len(over) > MaxEnded {
		next, over = s.now, over[:MaxEnded]
	}
	for _, m := range over {
		s.end(m)
	}
	s.setNext(next)
	return shard.Outcome{}
}

// end deletes a message. Only an unread one gets an audit record.
func (s *mail) end(m *Message) {
	s.drop(m)
	if m.Read {
		s.changed = append(s.changed, m.Number)
		s.changes = wire.Mix(s.changes, m.Number)
	} else {
		s.record(m, shard.VerbMessageEnd)
	}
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
	s.use(m.Fleet, -1, -len(m.Envelope))
}

// raise makes future message numbers greater than floor, so that none repeats a number of a lost history.
func (s *mail) raise(floor uint64) {
	if s.last < floor {
		s.last = floor
		s.changed = append(s.changed, floor) // makes freeze write the counter's row
	}
}

// freeze adds the rows that changed to out.
func (s *mail) freeze(out *rows) {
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
			out.puts = append(out.puts, shard.KV{key, m.appendRow(nil)})
		} else {
			out.deletes = append(out.deletes, key)
		}
	}
	out.puts = append(out.puts, shard.KV{appendRowKey(nil, prefixMessage, new([16]byte)), wire.AppendUint(nil, s.last)})
	s.changed = s.changed[:0]
}

func (s *mail) restore(name [16]byte, r *wire.Reader) {
	if name == ([16]byte{}) {
		s.last = r.Uint()
		return
	}
	m := new(Message)
	if m.read(r); seqRowName(m.Number) != name || m.Number > s.last {
		r.Fail("not a message of this shard")
	}
	if r.Err == nil {
		s.enter(m)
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
			one := wire.HashBytes(m.Number, m.Envelope)
			if m.Fleet != "" {
				one = wire.HashBytes(one, []byte(m.Fleet))
			}
			sum += wire.Mix(one, uint64(m.EndMillis))
		}
	}
	return wire.Mix(wire.Mix(h, s.last), sum)
}

func (s *mail) postpone(step shard.SkippedTime) {
	var sum uint64 // a sum, because map order is not deterministic
	for _, b := range s.boxes {
		for i, old := range b.list {
			if m := *old; step.Postpone(&m.EndMillis) { // copy: readers may hold the old message
				b.list[i], s.changed = &m, append(s.changed, m.Number)
				sum += wire.Mix(m.Number, uint64(m.EndMillis))
			}
		}
	}
	s.changes = wire.Mix(s.changes, sum)
}

func (s *mail) ofFleet(fleet string, after [16]byte) ([]FleetRow, [16]byte, error) {
	var all []FleetRow
	for _, box := range s.boxes {
		for _, m := range box.list {
			if m.Fleet == fleet {
				all = append(all, FleetRow{Name: seqRowName(m.Number)})
			}
		}
	}
	return pageOfRows(all, after)
}

// purge deletes messages by number. They are indexed by recipient, so it visits each one once.
func (s *mail) purge(c *PurgeTaskRows) int {
	named := map[[16]byte]bool{}
	for _, row := range c.Rows {
		named[row.Name] = true
	}
	var found []*Message
	for _, box := range s.boxes {
		for _, m := range box.list {
			if m.Fleet == c.Fleet && named[seqRowName(m.Number)] {
				found = append(found, m)
			}
		}
	}
	slices.SortFunc(found, func(a, b *Message) int { return cmp.Compare(a.Number, b.Number) })
	for _, m := range found {
		s.end(m)
	}
	s.setNext(s.next)
	return len(found)
}

// erase deletes the unread messages about tasks. A message that was read has no content left.
func (s *mail) erase(tasks []shard.TaskID) {
	erased := make(map[shard.TaskID]bool, len(tasks))
	for _, id := range tasks {
		erased[id] = true
	}
	var found []*Message
	for _, b := range s.boxes {
		for _, m := range b.list {
			if erased[m.Task] && !m.Read {
				found = append(found, m)
			}
		}
	}
	slices.SortFunc(found, func(a, b *Message) int { return cmp.Compare(a.Number, b.Number) })
	for _, m := range found {
		s.drop(m)
		s.record(m, shard.VerbMessageEnd)
	}
	s.setNext(s.next)
}
