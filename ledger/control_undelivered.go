package ledger

import (
	"cmp"
	"fmt"
	"slices"
)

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
	slices.SortStableFunc(dead, func(a, b *Undelivered) int { return cmp.Compare(a.Millis, b.Millis) })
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
