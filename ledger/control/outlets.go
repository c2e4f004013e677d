package control

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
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

// OutletRemove deletes an outlet.
type OutletRemove struct{ Name, By string }

// OutletSent saves an outlet's delivery progress. It writes no audit record, because delivering
// that record would cause another OutletSent.
type OutletSent struct {
	Name string
	Sent Sent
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
	case max(len(x.Name), len(x.Fleet), len(x.By), len(x.Key)) > wire.MaxNameBytes || len(x.About) > maxOutletAbout || len(x.Sealed) > maxOutletSealed || len(x.Sent) > wire.MaxMembers:
		return fmt.Sprintf("a destination's names must not exceed %d bytes, its configuration %d and its encrypted secret %d", wire.MaxNameBytes, maxOutletAbout, maxOutletSealed)
	}
	return ""
}

func (c *Control) outletPut(x *OutletPut) shard.Outcome {
	if detail := x.bad(); detail != "" {
		return invalid(detail)
	}
	if c.keyRetired(x.Key) {
		return shard.Outcome{Code: shard.BadState, Detail: "the secret is encrypted with a retired cluster key"}
	}
	now := x.Outlet
	now.Millis = c.now
	if old := c.outlets.get(x.Name); old != nil {
		if now.Sent = old.Sent; old.Fleet == now.Fleet && old.By == now.By && old.Key == now.Key && bytes.Equal(old.About, now.About) && bytes.Equal(old.Sealed, now.Sealed) {
			return shard.Outcome{Replayed: true}
		}
	} else if many := len(c.outlets.withPrefix(now.class() + "/")); many >= MaxOutlets {
		return shard.Outcome{Code: shard.MailboxFull, Detail: fmt.Sprintf("the limit of %d destinations of class %s is reached", many, now.class())}
	}
	c.outlets.put(&now)
	c.record(shard.Record{Verb: shard.VerbOutletPut, Actor: x.By, Fleet: x.Fleet, Detail: wire.Cut(c.journal.RecordText(x.Name), wire.MaxDetailBytes)})
	return shard.Outcome{}
}

func (c *Control) outletRemove(x *OutletRemove) shard.Outcome {
	old, o := removableRow(&c.outlets, x.Name, x.By, "destination")
	if old != nil {
		c.outlets.remove(x.Name)
		if len(c.Undelivered(x.Name)) > 0 {
			removeRows(&c.undelivered, func(e *Undelivered) bool { return e.Outlet == x.Name })
		}
		c.record(shard.Record{Verb: shard.VerbOutletRemove, Actor: x.By, Fleet: old.Fleet, Detail: wire.Cut(c.journal.RecordText(x.Name), wire.MaxDetailBytes)})
	}
	return o
}

func (c *Control) outletSent(x *OutletSent) shard.Outcome {
	now, known := c.outlets.value(x.Name)
	switch {
	case max(len(x.Sent.Mark), len(x.Sent.Why)) > maxOutletMark:
		return invalidf("the delivery cursor or the last error exceeds %d bytes", maxOutletMark)
	case !known:
		return shard.Outcome{Code: shard.NotFound, Detail: "there is no such destination"}
	}
	k, had := slices.BinarySearchFunc(now.Sent, x.Sent.Shard, func(s Sent, shard uint32) int { return int(int64(s.Shard) - int64(shard)) })
	now.Sent = slices.Clone(now.Sent)
	switch {
	case had && now.Sent[k].Seq > x.Sent.Seq: // late update from a former leader
		return shard.Outcome{Replayed: true}
	case had:
		now.Sent[k] = x.Sent
	case len(now.Sent) == wire.MaxMembers:
		return invalidf("the limit of %d delivery cursors per destination is reached", wire.MaxMembers)
	default:
		now.Sent = slices.Insert(now.Sent, k, x.Sent)
	}
	c.outlets.putUnwatched(&now)
	return shard.Outcome{}
}

func (s *Sent) append(dst []byte) []byte {
	dst = wire.AppendInt(wire.AppendUint(wire.AppendUint(dst, uint64(s.Shard)), s.Seq), s.Offset)
	dst = wire.AppendString(append(dst, s.Hash[:]...), s.Mark)
	return wire.AppendString(wire.AppendUint(wire.AppendInt(wire.AppendUint(dst, s.Tries), s.Millis), s.Lost), s.Why)
}

func (s *Sent) read(r *wire.Reader) {
	s.Shard, s.Seq, s.Offset = r.Uint32(), r.Uint(), r.Int()
	r.Fixed(s.Hash[:])
	s.Mark, s.Tries, s.Millis, s.Lost, s.Why = r.Str(), r.Uint(), r.Int(), r.Uint(), r.Str()
}

func (x *Outlet) key() string { return x.Name }

func (x *Outlet) append(dst []byte) []byte {
	dst = wire.AppendBytes(wire.AppendString(wire.AppendString(dst, x.Name), x.Fleet), x.About)
	dst = wire.AppendInt(wire.AppendString(wire.AppendBytes(wire.AppendString(dst, x.Key), x.Sealed), x.By), x.Millis)
	dst = wire.AppendUint(dst, uint64(len(x.Sent)))
	for i := range x.Sent {
		dst = x.Sent[i].append(dst)
	}
	return dst
}

func (x *Outlet) read(r *wire.Reader) {
	x.Name, x.Fleet, x.About, x.Key, x.Sealed, x.By, x.Millis = r.Str(), r.Str(), r.Bytes(), r.Str(), r.Bytes(), r.Str(), r.Int()
	for range r.Count(sentBytes) {
		var s Sent
		s.read(r)
		x.Sent = append(x.Sent, s)
	}
}

// Since Format3, an outlet's cursor may pass an event that was not delivered. A row then refers to the event's
// audit record until the event is delivered. Rows hold no text of the record, so erasure leaves no copy.

const (
	rowUndelivered = 'E'

	// MaxDeadLetters limits the dead letters of one outlet. Beyond it, the oldest count as lost.
	MaxDeadLetters = 1 << 12

	// OutletDisabled is the Mark of a cursor whose destination asked for no more events.
	OutletDisabled = "disabled"

	minUndeliveredBytes = 45 // minimum encoded size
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

// OutletRedeliver makes undelivered events due at once and enables a disabled outlet, or discards dead
// letters. Outcome.Epoch holds the number of events.
type OutletRedeliver struct {
	Name    string
	Fleet   string // the outlet's expected fleet
	Events  []EventRef
	Discard bool
	By      string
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
		return e.Outlet != x.Name || e.Shard != x.Sent.Shard || len(e.Why) > maxOutletMark || max(len(e.Verb), len(e.Task), len(e.Fleet)) > wire.MaxNameBytes
	})
}

func (c *Control) outletProgress(x *OutletProgress) shard.Outcome {
	outlet := c.outlets.get(x.Name)
	switch {
	case outlet == nil:
		return shard.Outcome{Code: shard.NotFound, Detail: "there is no such destination"}
	case x.bad() || x.Sent.Shard >= wire.MaxMembers:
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
	slices.SortStableFunc(dead, func(a, b *Undelivered) int { return cmp.Compare(a.Millis, b.Millis) })
	for _, e := range dead[:excess] {
		c.undelivered.remove(e.key())
	}
	return uint64(excess)
}

func (c *Control) outletRedeliver(x *OutletRedeliver) shard.Outcome {
	outlet, known := c.outlets.value(x.Name)
	switch {
	case len(x.By) > wire.MaxNameBytes:
		return invalidf("the caller name exceeds %d bytes", wire.MaxNameBytes)
	case !known || outlet.Fleet != x.Fleet:
		return shard.Outcome{Code: shard.NotFound, Detail: "there is no such destination"}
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
		return shard.Outcome{Replayed: true}
	}
	return c.recordRedelivery(x, count, what)
}

func (c *Control) recordRedelivery(x *OutletRedeliver, count uint64, what string) shard.Outcome {
	detail := fmt.Sprintf("%s: %d events %s", x.Name, count, what)
	c.record(shard.Record{Verb: shard.VerbOutletPut, Actor: x.By, Fleet: x.Fleet, Detail: wire.Cut(c.journal.RecordText(detail), wire.MaxDetailBytes)})
	return shard.Outcome{Epoch: count}
}

func undeliveredKey(outlet string, e EventRef) string {
	return outlet + "\x00" + raftName(uint64(e.Shard)) + raftName(e.Seq)
}

func (x *Undelivered) key() string { return undeliveredKey(x.Outlet, x.EventRef) }

func (x *Undelivered) append(dst []byte) []byte {
	dst = wire.AppendInt(wire.AppendUint(wire.AppendUint(wire.AppendString(dst, x.Outlet), uint64(x.Shard)), x.Seq), x.Offset)
	dst = wire.AppendString(wire.AppendString(wire.AppendString(wire.AppendUint(append(dst, x.Previous[:]...), x.Index), x.Verb), x.Task), x.Fleet)
	return wire.AppendString(wire.AppendInt(wire.AppendInt(wire.AppendUint(wire.AppendUint(wire.AppendBool(dst, x.Dead), x.Round), x.Tries), x.Millis), x.NextMillis), x.Why)
}

func (x *Undelivered) read(r *wire.Reader) {
	x.Outlet, x.Shard, x.Seq, x.Offset = r.Str(), r.Uint32(), r.Uint(), r.Int()
	r.Fixed(x.Previous[:])
	x.Index, x.Verb, x.Task, x.Fleet = r.Uint(), r.Str(), r.Str(), r.Str()
	x.Dead, x.Round, x.Tries, x.Millis, x.NextMillis, x.Why = r.Bool(), r.Uint(), r.Uint(), r.Int(), r.Int(), r.Str()
}
