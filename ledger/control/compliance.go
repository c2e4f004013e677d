package control

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Compliance commands store rule packs and bind them to fleets. A pack's text is opaque to the
// ledger. Nodes evaluate packs and record the verdict with task.Ruled.

// Rule pack limits.
const (
	MaxPacks         = 64        // per cluster, counting each version; at most 16 MiB in memory
	MaxPackTextBytes = 256 << 10 // per pack
	MaxFleetPacks    = 16        // per fleet
	MaxBoundFleets   = 1 << 10
)

// Pack is a rule pack, stored verbatim. Each version is immutable.
type Pack struct {
	Name   string // ID@version
	Text   []byte // YAML; shared, read-only
	By     string
	Millis int64
}

// Binding lists the packs that a fleet's intents are checked against.
type Binding struct {
	Fleet string
	Packs []string // pack names, in evaluation order
}

// PackPut stores a rule pack.
type PackPut struct {
	Name string
	Text []byte
	By   string
}

// PackRemove deletes a pack that is not bound to any fleet.
type PackRemove struct{ Name, By string }

// FleetBind replaces a fleet's packs. An empty list removes the binding.
type FleetBind struct {
	Fleet string
	Packs []string
	By    string
}

// Packs returns the rule packs, sorted by name.
func (c *Control) Packs() []Pack { return c.packs.values() }

// Bindings returns the bindings, sorted by fleet.
func (c *Control) Bindings() []Binding {
	return slices.DeleteFunc(c.bindings.values(), func(b Binding) bool { return b.listsOwn() })
}

// Binding returns the packs bound to a fleet, in evaluation order.
func (c *Control) Binding(fleet string) []Pack {
	var out []Pack
	b, _ := c.bindings.value(fleet)
	for _, name := range b.Packs {
		if p := c.packs.get(name); p != nil {
			out = append(out, *p)
		}
	}
	return out
}

func (c *Control) packPut(x *PackPut) shard.Outcome {
	old, known := c.packs.value(x.Name)
	switch {
	case x.Name == "" || max(len(x.Name), len(x.By)) > wire.MaxNameBytes || len(x.Text) == 0 || len(x.Text) > MaxPackTextBytes:
		return invalidf("a rule pack requires a name of 1 to %d bytes and a text of 1 to %d bytes", wire.MaxNameBytes, MaxPackTextBytes)
	case known && slices.Equal(old.Text, x.Text):
		return shard.Outcome{Replayed: true}
	case known:
		return shard.Outcome{Code: shard.Exists, Detail: fmt.Sprintf("pack %s already exists with different content", x.Name)}
	case c.packs.full():
		return invalidf("the limit of %d rule packs is reached; remove one that no fleet is bound to", MaxPacks)
	}
	c.packs.put(&Pack{Name: x.Name, Text: x.Text, By: x.By, Millis: c.now})
	c.record(shard.Record{Verb: shard.VerbPackPut, Actor: x.By, Pack: x.Name, Detail: x.Name, RequestDigest: wire.Digest(x.Text)})
	return shard.Outcome{}
}

func (c *Control) packRemove(x *PackRemove) shard.Outcome {
	if old, o := removableRow(&c.packs, x.Name, x.By, "pack"); old == nil {
		return o
	}
	for _, b := range c.bindings.rows {
		if slices.Contains(b.Packs, x.Name) && !b.listsOwn() {
			return shard.Outcome{Code: shard.BadState, Detail: fmt.Sprintf("pack %s is bound to fleet %s", x.Name, b.Fleet)}
		}
	}
	c.packs.remove(x.Name)
	c.record(shard.Record{Verb: shard.VerbPackRemove, Actor: x.By, Pack: x.Name, Detail: x.Name})
	return shard.Outcome{}
}

func (c *Control) replaceBinding(x *FleetBind) shard.Outcome {
	old, known := c.bindings.value(x.Fleet)
	switch {
	case x.Fleet == "" || max(len(x.Fleet), len(x.By)) > wire.MaxNameBytes || len(x.Packs) > MaxFleetPacks:
		return invalidf("a binding requires a fleet and at most %d packs, and names must not exceed %d bytes", MaxFleetPacks, wire.MaxNameBytes)
	case slices.Equal(old.Packs, x.Packs):
		return shard.Outcome{Replayed: true}
	case !known && c.bindings.full():
		return invalidf("the limit of %d fleets with rule packs is reached", MaxBoundFleets)
	}
	for k, name := range x.Packs {
		if c.packs.get(name) == nil {
			return shard.Outcome{Code: shard.NotFound, Detail: fmt.Sprintf("there is no pack %s", wire.Cut(name, wire.MaxNameBytes))}
		}
		if slices.Contains(x.Packs[:k], name) {
			return invalid("pack " + name + " is listed twice")
		}
	}
	if len(x.Packs) == 0 {
		c.bindings.remove(x.Fleet)
	} else {
		c.bindings.put(&Binding{x.Fleet, x.Packs})
	}
	c.recordBinding(x)
	return shard.Outcome{}
}

func (c *Control) recordBinding(x *FleetBind) {
	names := strings.Join(x.Packs, ",")
	c.record(shard.Record{Verb: shard.VerbFleetBind, Actor: x.By, Fleet: x.Fleet, Pack: names, Detail: wire.Cut(names, wire.MaxDetailBytes)})
}

func (p *Pack) key() string { return p.Name }

func (p *Pack) append(dst []byte) []byte {
	return wire.AppendInt(wire.AppendString(wire.AppendBytes(wire.AppendString(dst, p.Name), p.Text), p.By), p.Millis)
}

func (p *Pack) read(r *wire.Reader) {
	p.Name, p.Text, p.By, p.Millis = r.Str(), r.Bytes(), r.Str(), r.Int()
}

func (b *Binding) key() string { return b.Fleet }

func (b *Binding) append(dst []byte) []byte {
	return wire.AppendStrings(wire.AppendString(dst, b.Fleet), b.Packs)
}

func (b *Binding) read(r *wire.Reader) { b.Fleet, b.Packs = r.Str(), wire.ReadStrings(r) }

// Since format 3, a fleet's administrators can change their own packs and gates, but not those of
// the cluster's administrators. [FleetBindOwn] and [DocumentSwap] check ownership and write in one step.

// ownPrefix begins the key of a row of the bindings table that lists the packs that a fleet's
// administrators bound. No fleet name contains it.
const ownPrefix = "\x00own\x00"

// FleetBindOwn is a [FleetBind] by an administrator of the fleet. The outcome is [shard.BadState] if it
// would unbind a pack that the cluster's administrators bound.
type FleetBindOwn FleetBind

func (b *Binding) listsOwn() bool { return strings.HasPrefix(b.Fleet, ownPrefix) }

// ImposedPacks returns the packs of a fleet's binding that its administrators cannot unbind.
func (c *Control) ImposedPacks(fleet string) []string {
	all, _ := c.bindings.value(fleet)
	own, _ := c.bindings.value(ownPrefix + fleet)
	return slices.DeleteFunc(slices.Clone(all.Packs), func(name string) bool { return slices.Contains(own.Packs, name) })
}

func (c *Control) fleetBindOwn(x *FleetBindOwn) shard.Outcome {
	imposed := c.ImposedPacks(x.Fleet)
	if slices.ContainsFunc(imposed, func(name string) bool { return !slices.Contains(x.Packs, name) }) {
		return shard.Outcome{Code: shard.BadState, Detail: strings.Join(imposed, " ")}
	}
	own := slices.DeleteFunc(slices.Clone(x.Packs), func(name string) bool { return slices.Contains(imposed, name) })
	if len(own) > 0 && c.bindings.get(ownPrefix+x.Fleet) == nil && len(c.bindings.rows)+2 > MaxBoundFleets {
		return invalidf("the limit of %d fleets with rule packs is reached", MaxBoundFleets)
	}
	o := c.replaceBinding((*FleetBind)(x))
	if o.Code == shard.OK {
		c.setOwnPacks(x.Fleet, own)
	}
	return o
}

// fleetBind applies a binding by the cluster's administrators, which imposes all of its packs.
func (c *Control) fleetBind(x *FleetBind) shard.Outcome {
	o := c.replaceBinding(x)
	if o.Code != shard.OK || c.journal.Rules < shard.Format3 || c.bindings.get(ownPrefix+x.Fleet) == nil {
		return o
	}
	c.setOwnPacks(x.Fleet, nil)
	if o.Replayed {
		c.recordBinding(x)
	}
	return shard.Outcome{}
}

func (c *Control) setOwnPacks(fleet string, packs []string) {
	if key := ownPrefix + fleet; len(packs) > 0 {
		c.bindings.put(&Binding{key, packs})
	} else if c.bindings.get(key) != nil {
		c.bindings.remove(key)
	}
}

// ReportIssued records the digest of a compliance report that a node has generated. A signed checkpoint that
// covers the record then vouches for the whole report. Since format 3.
type ReportIssued struct {
	Digest [32]byte
	Fleet  string // empty if the report covers all fleets
	By     string // the caller
	Node   string // the node that generated it
}

// reportIssued returns the record's sequence number in the outcome's Epoch.
func (c *Control) reportIssued(x *ReportIssued) shard.Outcome {
	if x.Digest == [32]byte{} || max(len(x.Fleet), len(x.By), len(x.Node)) > wire.MaxNameBytes {
		return invalidf("a report requires a digest, and names must not exceed %d bytes", wire.MaxNameBytes)
	}
	c.record(shard.Record{Verb: shard.VerbReport, Actor: x.By, Fleet: x.Fleet, ResultDigest: x.Digest, Detail: x.Node})
	return shard.Outcome{Epoch: c.journal.Head.Seq}
}
