package ledger

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// An outlet is an external destination, such as a webhook, that receives events or work from the
// cluster. The ledger stores its configuration and delivery progress, so that another node can
// resume after a failover. Only nodes interpret the configuration.

// Outlet limits.
const (
	MaxOutlets      = 1 << 11 // per class (the part of the name before the first slash)
	maxOutletAbout  = 4 << 10
	maxOutletSealed = 8 << 10
	maxOutletMark   = 256
	sentBytes       = 40 // minimum encoded size of a Sent
)

// Outlet is an external destination for events or work.
type Outlet struct {
	Name   string // CLASS/NAME
	Fleet  string
	About  []byte // configuration; opaque to the ledger
	Key    string // CA hash of the cluster key that decrypts Sealed; empty: not encrypted
	Sealed []byte // the outlet's secret
	By     string
	Millis int64
	Sent   []Sent // delivery progress, by shard
}

// Sent is an outlet's delivery cursor: a position in a shard's audit log, or a node-defined Mark.
type Sent struct {
	Shard  uint32
	Seq    uint64 // last record processed
	Offset int64  // journal offset of the next record
	Hash   [32]byte
	Mark   string
	Tries  uint64 // failed attempts to deliver the next item
	Millis int64  // time of the first failed attempt
	Lost   uint64 // total deliveries abandoned
	Why    string // last delivery error
}

// OutletPut creates or updates an outlet. An update keeps the delivery progress. The ledger sets
// Millis.
type OutletPut struct{ Outlet }

func (*OutletPut) kind() kind { return kindOutletPut }

// Append implements Command.
func (c *OutletPut) Append(dst []byte) []byte {
	return c.Outlet.append(appendHead(dst, kindOutletPut))
}

func (c *OutletPut) read(r *reader) { c.Outlet.read(r) }

// OutletRemove deletes an outlet.
type OutletRemove struct{ Name, By string }

func (*OutletRemove) kind() kind { return kindOutletRemove }

// Append implements Command.
func (c *OutletRemove) Append(dst []byte) []byte {
	return appendString(appendString(appendHead(dst, kindOutletRemove), c.Name), c.By)
}

func (c *OutletRemove) read(r *reader) { c.Name, c.By = r.string(), r.string() }

// OutletSent saves an outlet's delivery progress. It writes no audit record, because delivering
// that record would cause another OutletSent.
type OutletSent struct {
	Name string
	Sent Sent
}

func (*OutletSent) kind() kind { return kindOutletSent }

// Append implements Command.
func (c *OutletSent) Append(dst []byte) []byte {
	return c.Sent.append(appendString(appendHead(dst, kindOutletSent), c.Name))
}

func (c *OutletSent) read(r *reader) {
	c.Name = r.string()
	c.Sent.read(r)
}

// Outlets returns the outlets, sorted by name. Callers must not modify them.
func (c *Control) Outlets() []*Outlet { return slices.Clone(c.outlets.rows) }

// Outlet returns the outlet with the given name.
func (c *Control) Outlet(name string) (*Outlet, bool) {
	x := c.outlets.get(name)
	return x, x != nil
}

func (x *Outlet) class() string {
	class, _, _ := strings.Cut(x.Name, "/")
	return class
}

func (x *Outlet) bad() string {
	switch {
	case !strings.Contains(x.Name, "/") || len(x.About) == 0:
		return "a destination requires a name of the form CLASS/NAME and a configuration"
	case max(len(x.Name), len(x.Fleet), len(x.By), len(x.Key)) > maxNameBytes || len(x.About) > maxOutletAbout || len(x.Sealed) > maxOutletSealed || len(x.Sent) > maxMembers:
		return fmt.Sprintf("a destination's names must not exceed %d bytes, its configuration %d and its encrypted secret %d", maxNameBytes, maxOutletAbout, maxOutletSealed)
	}
	return ""
}

func (c *Control) outletPut(x *OutletPut) Outcome {
	if detail := x.bad(); detail != "" {
		return invalid(detail)
	}
	if c.keyRetired(x.Key) {
		return Outcome{Code: BadState, Detail: "the secret is encrypted with a retired cluster key"}
	}
	now := x.Outlet
	now.Millis = c.now
	if old := c.outlets.get(x.Name); old != nil {
		if now.Sent = old.Sent; old.Fleet == now.Fleet && old.By == now.By && old.Key == now.Key && bytes.Equal(old.About, now.About) && bytes.Equal(old.Sealed, now.Sealed) {
			return Outcome{Replayed: true}
		}
	} else if many := len(c.outlets.withPrefix(now.class() + "/")); many >= MaxOutlets {
		return Outcome{Code: MailboxFull, Detail: fmt.Sprintf("the limit of %d destinations of class %s is reached", many, now.class())}
	}
	c.outlets.put(&now)
	c.record(Record{Verb: VerbOutletPut, Actor: x.By, Fleet: x.Fleet, Detail: cut(c.journal.recordText(x.Name), maxDetailBytes)})
	return Outcome{}
}

func (c *Control) outletRemove(x *OutletRemove) Outcome {
	old, o := removableRow(&c.outlets, x.Name, x.By, "destination")
	if old != nil {
		c.outlets.remove(x.Name)
		if len(c.Undelivered(x.Name)) > 0 {
			removeRows(&c.undelivered, func(e *Undelivered) bool { return e.Outlet == x.Name })
		}
		c.record(Record{Verb: VerbOutletRemove, Actor: x.By, Fleet: old.Fleet, Detail: cut(c.journal.recordText(x.Name), maxDetailBytes)})
	}
	return o
}

func (c *Control) outletSent(x *OutletSent) Outcome {
	now, known := c.outlets.value(x.Name)
	switch {
	case max(len(x.Sent.Mark), len(x.Sent.Why)) > maxOutletMark:
		return invalidf("the delivery cursor or the last error exceeds %d bytes", maxOutletMark)
	case !known:
		return Outcome{Code: NotFound, Detail: "there is no such destination"}
	}
	k, had := slices.BinarySearchFunc(now.Sent, x.Sent.Shard, func(s Sent, shard uint32) int { return int(int64(s.Shard) - int64(shard)) })
	now.Sent = slices.Clone(now.Sent)
	switch {
	case had && now.Sent[k].Seq > x.Sent.Seq: // late update from a former leader
		return Outcome{Replayed: true}
	case had:
		now.Sent[k] = x.Sent
	case len(now.Sent) == maxMembers:
		return invalidf("the limit of %d delivery cursors per destination is reached", maxMembers)
	default:
		now.Sent = slices.Insert(now.Sent, k, x.Sent)
	}
	c.outlets.putUnwatched(&now)
	return Outcome{}
}

func (s *Sent) append(dst []byte) []byte {
	dst = appendInt(appendUint(appendUint(dst, uint64(s.Shard)), s.Seq), s.Offset)
	dst = appendString(append(dst, s.Hash[:]...), s.Mark)
	return appendString(appendUint(appendInt(appendUint(dst, s.Tries), s.Millis), s.Lost), s.Why)
}

func (s *Sent) read(r *reader) {
	s.Shard, s.Seq, s.Offset = r.uint32(), r.uint(), r.int()
	r.fixed(s.Hash[:])
	s.Mark, s.Tries, s.Millis, s.Lost, s.Why = r.string(), r.uint(), r.int(), r.uint(), r.string()
}

func (x *Outlet) key() string { return x.Name }

func (x *Outlet) append(dst []byte) []byte {
	dst = appendBytes(appendString(appendString(dst, x.Name), x.Fleet), x.About)
	dst = appendInt(appendString(appendBytes(appendString(dst, x.Key), x.Sealed), x.By), x.Millis)
	dst = appendUint(dst, uint64(len(x.Sent)))
	for i := range x.Sent {
		dst = x.Sent[i].append(dst)
	}
	return dst
}

func (x *Outlet) read(r *reader) {
	x.Name, x.Fleet, x.About, x.Key, x.Sealed, x.By, x.Millis = r.string(), r.string(), r.bytes(), r.string(), r.bytes(), r.string(), r.int()
	for range r.count(sentBytes) {
		var s Sent
		s.read(r)
		x.Sent = append(x.Sent, s)
	}
}

// Since Format3, an outlet's cursor may pass an event that was not delivered. A row then refers to the event's
// audit record until the event is delivered. Rows hold no text of the record, so erasure leaves no copy.

const (
	kindOutletProgress  kind = 37
	kindOutletRedeliver kind = 38

	rowUndelivered = 'E'

	// MaxDeadLetters limits the dead letters of one outlet. Beyond it, the oldest count as lost.
	MaxDeadLetters = 1 << 12

	// OutletDisabled is the Mark of a cursor whose destination asked for no more events.
	OutletDisabled = "disabled"

	undeliveredBytes = 45 // minimum encoded size
)

// EventRef identifies an event by its audit record.
type EventRef struct {
	Shard uint32
	Seq   uint64
}

// Undelivered is an event that is queued, is being retried, or is a dead letter.
type Undelivered struct {
	Outlet string
	EventRef
	Offset   int64    // of the record in the shard's journal
	Previous [32]byte // hash of the record before it
	Index    uint64   // the record's log index
	Verb     string
	Task     string // ID
	Fleet    string

	Dead       bool   // no longer retried
	Round      uint64 // number of redelivery requests
	Tries      uint64 // failed attempts in this round
	Millis     int64  // time of the first of them
	NextMillis int64  // earliest time of the next attempt
	Why        string // last error
}

// OutletProgress saves one shard's delivery cursor together with the events before it that are undelivered.
// Like [OutletSent], it writes no audit record. A late or repeated command can cause a duplicate delivery,
// but never a loss.
type OutletProgress struct {
	Name string
	// Sent is the cursor. Its Lost is the number of records skipped since the previous cursor. Its Mark is
	// empty or [OutletDisabled]; an empty one keeps the stored Mark.
	Sent Sent
	Put  []Undelivered
	Done []uint64 // sequence numbers of events that need no delivery any more
	Lost []uint64 // sequence numbers of events whose audit records were pruned
}

func (*OutletProgress) kind() kind { return kindOutletProgress }

// Append implements Command.
func (c *OutletProgress) Append(dst []byte) []byte {
	dst = appendUint(c.Sent.append(appendString(appendHead(dst, kindOutletProgress), c.Name)), uint64(len(c.Put)))
	for i := range c.Put {
		dst = c.Put[i].append(dst)
	}
	for _, list := range [][]uint64{c.Done, c.Lost} {
		dst = appendUint(dst, uint64(len(list)))
		for _, seq := range list {
			dst = appendUint(dst, seq)
		}
	}
	return dst
}

func (c *OutletProgress) read(r *reader) {
	c.Name = r.string()
	c.Sent.read(r)
	for range r.count(undeliveredBytes) {
		var x Undelivered
		x.read(r)
		c.Put = append(c.Put, x)
	}
	for _, list := range []*[]uint64{&c.Done, &c.Lost} {
		for range r.count(1) {
			*list = append(*list, r.uint())
		}
	}
}

// OutletRedeliver makes undelivered events due at once and enables a disabled outlet, or discards dead
// letters. Outcome.Epoch holds the number of events.
type OutletRedeliver struct {
	Name    string
	Fleet   string // the outlet's expected fleet
	Events  []EventRef
	Discard bool
	By      string
}

func (*OutletRedeliver) kind() kind { return kindOutletRedeliver }

// Append implements Command.
func (c *OutletRedeliver) Append(dst []byte) []byte {
	dst = appendUint(appendString(appendString(appendHead(dst, kindOutletRedeliver), c.Name), c.Fleet), uint64(len(c.Events)))
	for _, e := range c.Events {
		dst = appendUint(appendUint(dst, uint64(e.Shard)), e.Seq)
	}
	return appendString(appendBool(dst, c.Discard), c.By)
}

func (c *OutletRedeliver) read(r *reader) {
	c.Name, c.Fleet = r.string(), r.string()
	for range r.count(2) {
		c.Events = append(c.Events, EventRef{r.uint32(), r.uint()})
	}
	c.Discard, c.By = r.bool(), r.string()
}

// Undelivered returns an outlet's undelivered events, sorted by shard and sequence number. The result is
// valid until the next command. Callers must not modify it.
func (c *Control) Undelivered(outlet string) []*Undelivered {
	return c.undelivered.withPrefix(outlet + "\x00")
}

// UndeliveredIn is like Undelivered, for one shard.
func (c *Control) UndeliveredIn(outlet string, shard uint32) []*Undelivered {
	return c.undelivered.withPrefix(outlet + "\x00" + raftName(uint64(shard)))
}

// Disabled reports whether the destination asked for no more events.
func (x *Outlet) Disabled() bool {
	return slices.ContainsFunc(x.Sent, func(s Sent) bool { return s.Mark == OutletDisabled })
}

func (x *Outlet) cursor(shard uint32) Sent {
	if i := slices.IndexFunc(x.Sent, func(s Sent) bool { return s.Shard == shard }); i >= 0 {
		return x.Sent[i]
	}
	return Sent{Shard: shard}
}

func (x *OutletProgress) bad() bool {
	return x.Sent.Mark != "" && x.Sent.Mark != OutletDisabled || len(x.Sent.Why) > maxOutletMark || slices.ContainsFunc(x.Put, func(e Undelivered) bool {
		return e.Outlet != x.Name || e.Shard != x.Sent.Shard || len(e.Why) > maxOutletMark || max(len(e.Verb), len(e.Task), len(e.Fleet)) > maxNameBytes
	})
}

func (c *Control) outletProgress(x *OutletProgress) Outcome {
	outlet := c.outlets.get(x.Name)
	switch {
	case outlet == nil:
		return Outcome{Code: NotFound, Detail: "there is no such destination"}
	case x.bad() || x.Sent.Shard >= maxMembers:
		return invalid("an undelivered event has an oversized field, or belongs to another destination or shard")
	}
	old, next := outlet.cursor(x.Sent.Shard), x.Sent
	next.Mark = cmp.Or(next.Mark, old.Mark)
	switch {
	case next.Seq > old.Seq:
		next.Lost += old.Lost
	case next.Seq == old.Seq:
		next.Lost = old.Lost
	default: // from a former leader, or from one that has not caught up with it
		next = old
	}
	for _, e := range x.Put {
		if stored := c.undelivered.get(e.key()); stored == nil || stored.Round <= e.Round {
			c.undelivered.put(&e)
		}
	}
	for _, seq := range x.Done {
		c.undelivered.remove(undeliveredKey(x.Name, EventRef{next.Shard, seq}))
	}
	for _, seq := range x.Lost {
		if key := undeliveredKey(x.Name, EventRef{next.Shard, seq}); c.undelivered.get(key) != nil {
			c.undelivered.remove(key)
			next.Lost++
		}
	}
	if slices.ContainsFunc(x.Put, func(e Undelivered) bool { return e.Dead }) {
		next.Lost += c.trimDeadLetters(x.Name)
	}
	return c.outletSent(&OutletSent{Name: x.Name, Sent: next})
}

// trimDeadLetters deletes the oldest dead letters beyond the limit, and returns their number.
func (c *Control) trimDeadLetters(outlet string) uint64 {
	dead := slices.DeleteFunc(slices.Clone(c.Undelivered(outlet)), func(e *Undelivered) bool { return !e.Dead })
	excess := len(dead) - MaxDeadLetters
	if excess <= 0 {
		return 0
	}
	sortStable(dead, func(a, b *Undelivered) int { return cmp.Compare(a.Millis, b.Millis) })
	for _, e := range dead[:excess] {
		c.undelivered.remove(e.key())
	}
	return uint64(excess)
}

func (c *Control) outletRedeliver(x *OutletRedeliver) Outcome {
	outlet, known := c.outlets.value(x.Name)
	switch {
	case len(x.By) > maxNameBytes:
		return invalidf("the caller name exceeds %d bytes", maxNameBytes)
	case !known || outlet.Fleet != x.Fleet:
		return Outcome{Code: NotFound, Detail: "there is no such destination"}
	}
	count := uint64(0)
	for _, ref := range x.Events {
		e, ok := c.undelivered.value(undeliveredKey(x.Name, ref))
		switch {
		case !ok || x.Discard && !e.Dead:
			continue
		case x.Discard:
			c.undelivered.remove(e.key())
		default:
			e.Dead, e.Round, e.Tries, e.Millis, e.NextMillis = false, e.Round+1, 0, 0, 0
			c.undelivered.put(&e)
		}
		count++
	}
	what := "queued for redelivery"
	if x.Discard {
		what = "discarded"
	} else if outlet.Disabled() {
		outlet.Sent, what = slices.Clone(outlet.Sent), what+"; enabled again"
		for i := range outlet.Sent {
			outlet.Sent[i].Mark = ""
		}
		c.outlets.putUnwatched(&outlet)
		return c.recordRedelivery(x, count, what)
	}
	if count == 0 {
		return Outcome{Replayed: true}
	}
	return c.recordRedelivery(x, count, what)
}

func (c *Control) recordRedelivery(x *OutletRedeliver, count uint64, what string) Outcome {
	detail := fmt.Sprintf("%s: %d events %s", x.Name, count, what)
	c.record(Record{Verb: VerbOutletPut, Actor: x.By, Fleet: x.Fleet, Detail: cut(c.journal.recordText(detail), maxDetailBytes)})
	return Outcome{Epoch: count}
}

func undeliveredKey(outlet string, e EventRef) string {
	return outlet + "\x00" + raftName(uint64(e.Shard)) + raftName(e.Seq)
}

func (x *Undelivered) key() string { return undeliveredKey(x.Outlet, x.EventRef) }

func (x *Undelivered) append(dst []byte) []byte {
	dst = appendInt(appendUint(appendUint(appendString(dst, x.Outlet), uint64(x.Shard)), x.Seq), x.Offset)
	dst = appendString(appendString(appendString(appendUint(append(dst, x.Previous[:]...), x.Index), x.Verb), x.Task), x.Fleet)
	return appendString(appendInt(appendInt(appendUint(appendUint(appendBool(dst, x.Dead), x.Round), x.Tries), x.Millis), x.NextMillis), x.Why)
}

func (x *Undelivered) read(r *reader) {
	x.Outlet, x.Shard, x.Seq, x.Offset = r.string(), r.uint32(), r.uint(), r.int()
	r.fixed(x.Previous[:])
	x.Index, x.Verb, x.Task, x.Fleet = r.uint(), r.string(), r.string(), r.string()
	x.Dead, x.Round, x.Tries, x.Millis, x.NextMillis, x.Why = r.bool(), r.uint(), r.uint(), r.int(), r.int(), r.string()
}
