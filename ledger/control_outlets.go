package ledger

import (
	"bytes"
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
	old, o := c.outlets.removable(x.Name, x.By, "destination")
	if old != nil {
		c.outlets.remove(x.Name)
		if len(c.Undelivered(x.Name)) > 0 {
			c.undelivered.removeFunc(func(e *Undelivered) bool { return e.Outlet == x.Name })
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
